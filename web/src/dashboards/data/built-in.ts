/* Tidemark's own dashboards, which scripts/dashboards.py writes. */
import cluster from "../../../../docs/dashboards/cluster.json";
import logs from "../../../../docs/dashboards/logs.json";
import overview from "../../../../docs/dashboards/overview.json";
import reads from "../../../../docs/dashboards/reads.json";
import ruler from "../../../../docs/dashboards/ruler.json";
import storage from "../../../../docs/dashboards/storage.json";
import tenants from "../../../../docs/dashboards/tenants.json";
import traces from "../../../../docs/dashboards/traces.json";
import writes from "../../../../docs/dashboards/writes.json";
import type { Dashboard } from "./model";

export const BUILT_IN = [overview, writes, reads, logs, traces, ruler, cluster, storage, tenants] as Dashboard[];
