/* Tidemark's own dashboards, which scripts/dashboards.py writes. */
import cluster from "../../../docs/dashboards/cluster.json";
import overview from "../../../docs/dashboards/overview.json";
import reads from "../../../docs/dashboards/reads.json";
import storage from "../../../docs/dashboards/storage.json";
import tenants from "../../../docs/dashboards/tenants.json";
import writes from "../../../docs/dashboards/writes.json";
import type { Dashboard } from "./model";

export const BUILT_IN = [overview, writes, reads, cluster, storage, tenants] as Dashboard[];
