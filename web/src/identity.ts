/* What tells one service from another. Nothing here uses the document. */
import type { Labels } from "./api";

/** An empty namespace or environment is not known. */
export interface Identity {
  name: string;
  namespace: string;
  environment: string;
}

/* In each list, the first label that a series has counts. */
export const SERVICE_LABELS = ["service", "service_name", "sloth_service", "app", "app_kubernetes_io_name"];
export const NAMESPACE_LABELS = ["service_namespace", "namespace", "kubernetes_namespace"];
export const ENVIRONMENT_LABELS = ["deployment_environment_name", "deployment_environment", "environment", "env"];

export const firstOf = (labels: Labels, names: string[]): string =>
  names.map((name) => labels[name]).find(Boolean) ?? "";

/** Returns the service that an alert, an SLO or a series is about. OpenTelemetry's job is "namespace/name". */
export function identityOf(labels: Labels): Identity {
  const [, namespace = "", job] = /^(?:(.*)\/)?(.*)$/s.exec(labels.job ?? "")!;
  const name = firstOf(labels, SERVICE_LABELS);
  return {
    name: name || job,
    namespace: firstOf(labels, NAMESPACE_LABELS) || (name ? "" : namespace),
    environment: firstOf(labels, ENVIRONMENT_LABELS),
  };
}

export const keyOf = ({ name, namespace, environment }: Identity): string =>
  JSON.stringify([name, namespace, environment]);

/** Tells whether two may be the same service: they differ in nothing that both know. */
export const overlaps = (a: Identity, b: Identity): boolean =>
  a.name === b.name &&
  (["namespace", "environment"] as const).every((part) => !a[part] || !b[part] || a[part] === b[part]);

/** Returns the services that `about` may mean. An alert often has Kubernetes' namespace where spans have OpenTelemetry's, so a
 * namespace that none of them has is ignored. */
export function meantBy<T extends Identity>(services: T[], about: Identity): T[] {
  const found = services.filter((one) => overlaps(one, about));
  return found.length > 0 ? found : services.filter((one) => overlaps(one, { ...about, namespace: "" }));
}

export const scopeText = ({ namespace, environment }: Identity): string =>
  [namespace, environment].filter(Boolean).join(" · ");
