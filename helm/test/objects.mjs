// Checks of rendered Kubernetes objects. Each function returns a list of errors.
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { validate as httpRouteSchema } from "./node_modules/@kubernetes-models/gateway-api/_schemas/IoK8sSigsGatewayApiApisV1HTTPRoute.js";

const require = createRequire(import.meta.url);
const folders = ["kubernetes-models", "@kubernetes-models/prometheus-operator"].map((name) =>
  dirname(fileURLToPath(import.meta.resolve(name))),
);

/** Returns the function that checks objects of this kind against the schema of Kubernetes. */
function schemaOf({ apiVersion, kind }) {
  if (kind === "HTTPRoute") return httpRouteSchema;
  const [version, group] = apiVersion.split("/").reverse();
  const [folder, prefix] =
    group === "monitoring.coreos.com"
      ? [folders[1], "ComGithubPrometheusOperatorPrometheusOperatorPkgApis"]
      : [folders[0], "IoK8sApi"];
  const words = [(group ?? "core").split(".")[0], version, kind];
  const name = words.map((word) => word[0].toUpperCase() + word.slice(1)).join("");
  return require(`${folder}/_schemas/${prefix}${name}.js`).validate;
}

/** Checks an object against its schema. The schema reads every key that it knows, so keys that it has not read are unknown. */
export function schemaErrors(object) {
  const nodes = [];
  const watched = new Map();
  const watch = (value, path) => {
    if (value === null || typeof value !== "object") return value;
    if (!watched.has(value)) {
      const read = new Set();
      nodes.push({ value, path, read });
      watched.set(
        value,
        new Proxy(value, { get: (_, key) => (read.add(key), watch(value[key], `${path}/${String(key)}`)) }),
      );
    }
    return watched.get(value);
  };
  const name = `${object.kind} ${object.metadata.name}`;
  const validate = schemaOf(object);
  if (!validate(watch(object, "")))
    return validate.errors.map((e) => `${name}: ${e.instancePath} violates ${JSON.stringify(e.params)}`);
  return nodes.flatMap(({ value, path, read }) =>
    Object.keys(value)
      .filter((key) => !read.has(key))
      .map((key) => `${name}: ${path}/${key} is unknown`),
  );
}

/** Returns the specification of an object's pods, with their labels, or undefined if it has none. */
export function podOf(object) {
  if (object.kind === "Pod") return object;
  return object.spec?.template;
}

/** Checks a pod against the level "restricted" of the Pod Security Standards. */
export function securityErrors(object) {
  const pod = podOf(object)?.spec;
  if (!pod) return [];
  const errors = [];
  const check = (good, text) => good || errors.push(`${object.kind} ${object.metadata.name}: ${text}`);
  const allowed = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "persistentVolumeClaim",
    "projected",
    "secret",
  ];
  check(!pod.hostNetwork && !pod.hostPID && !pod.hostIPC, "uses a namespace of the host");
  check(pod.securityContext?.runAsNonRoot === true && pod.securityContext.runAsUser !== 0, "may run as root");
  check(pod.securityContext?.seccompProfile?.type === "RuntimeDefault", "has no seccomp profile");
  for (const { name, ...volume } of pod.volumes ?? [])
    check(
      Object.keys(volume).every((kind) => allowed.includes(kind)),
      `the kind of volume ${name} is not allowed`,
    );
  for (const { name, securityContext: context, ports } of [...(pod.initContainers ?? []), ...pod.containers]) {
    check(context?.allowPrivilegeEscalation === false, `${name} may gain privileges`);
    check(context?.capabilities?.drop?.includes("ALL") && !context.capabilities.add, `${name} has capabilities`);
    check(!context?.privileged, `${name} is privileged`);
    check(context?.readOnlyRootFilesystem === true, `${name} may write to its root file system`);
    check(
      (ports ?? []).every((port) => !port.hostPort),
      `${name} uses a port of the host`,
    );
  }
  return errors;
}

/** Checks that what objects name exists: volumes, ports, services, configurations, targets. Secrets and dashboards come from elsewhere. */
export function referenceErrors(objects) {
  const errors = [];
  const named = (kind, name) => objects.find((o) => o.kind === kind && o.metadata.name === name);
  const pods = objects.map(podOf).filter(Boolean);
  const selected = (labels) =>
    pods.filter((pod) => Object.entries(labels).every(([key, value]) => pod.metadata.labels[key] === value));
  const portsOf = (pod) => pod.spec.containers.flatMap((c) => c.ports ?? []).map((port) => port.name);

  for (const object of objects) {
    const {
      kind,
      metadata: { name },
      spec,
    } = object;
    const check = (good, text) => good || errors.push(`${kind} ${name}: ${text}`);
    if (objects.filter((o) => o.kind === kind && o.metadata.name === name).length > 1)
      errors.push(`${kind} ${name} is there twice`);
    const pod = podOf(object)?.spec;
    if (pod) {
      const volumes = [...(pod.volumes ?? []), ...(spec.volumeClaimTemplates ?? []).map((claim) => claim.metadata)];
      check(new Set(volumes.map((v) => v.name)).size === volumes.length, "two volumes have the same name");
      for (const volume of volumes)
        check(
          !volume.configMap || volume.name === "dashboards" || named("ConfigMap", volume.configMap.name),
          `no ConfigMap for the volume ${volume.name}`,
        );
      for (const container of [...(pod.initContainers ?? []), ...pod.containers]) {
        const ports = (container.ports ?? []).map((port) => port.name);
        for (const { valueFrom: { configMapKeyRef: key } = {} } of container.env ?? [])
          check(!key || named("ConfigMap", key.name)?.data[key.key], `no key ${key?.key} in a ConfigMap`);
        for (const mount of container.volumeMounts ?? [])
          check(
            volumes.some((v) => v.name === mount.name),
            `no volume ${mount.name}`,
          );
        for (const probe of ["startupProbe", "livenessProbe", "readinessProbe"])
          if (container[probe]) check(ports.includes(container[probe].httpGet.port), `${probe}: no such port`);
      }
    }
    if (spec?.selector && spec.template)
      check(
        Object.entries(spec.selector.matchLabels).every(([key, value]) => spec.template.metadata.labels[key] === value),
        "does not select its own pods",
      );
    if (kind === "StatefulSet") check(named("Service", spec.serviceName), `no service ${spec.serviceName}`);
    if (kind === "PodDisruptionBudget")
      check(selected(spec.selector.matchLabels).length === 1, "must select the pods of one role");
    if (kind === "HorizontalPodAutoscaler") {
      const target = named(spec.scaleTargetRef.kind, spec.scaleTargetRef.name);
      check(target && target.spec.replicas === undefined, "has no target, or one with fixed replicas");
    }
    if (kind === "Service") {
      const behind = selected(spec.selector);
      check(behind.length === 1, "must select the pods of one role");
      for (const port of spec.ports)
        check(
          behind.every((pod) => portsOf(pod).includes(port.targetPort)),
          `no port ${port.targetPort} in its pods`,
        );
    }
    for (const { name: backend, port } of (kind === "HTTPRoute" ? spec.rules : []).flatMap((rule) => rule.backendRefs))
      check(
        named("Service", backend)?.spec.ports.some((each) => each.port === port),
        `${backend} does not exist`,
      );
    for (const path of (kind === "Ingress" ? spec.rules : []).flatMap((rule) => rule.http.paths)) {
      const service = named("Service", path.backend.service.name);
      check(
        service?.spec.ports.some((port) => port.name === path.backend.service.port.name),
        `${path.path} leads nowhere`,
      );
    }
  }
  return errors;
}

/** Checks that an address HOST:PORT leads to a pod, or to a Service, of these objects. */
export function addressErrors(address, objects) {
  const [host, port] = address.split(":");
  const [first, second] = host.split(".");
  const service = objects.find((o) => o.kind === "Service" && o.metadata.name === (second ?? first));
  const set = objects.find((o) => o.kind === "StatefulSet" && o.spec.serviceName === second);
  const number = second && Number(first.slice(`${set?.metadata.name}-`.length));
  const good =
    service?.spec.ports.some((p) => p.port === Number(port)) &&
    (!second || (first === `${set?.metadata.name}-${number}` && number < set.spec.replicas));
  return good ? [] : [`${address} leads nowhere`];
}

/**
 * Returns the ports that a client reaches, as sorted texts ROLE:PORT, by the rules of Kubernetes for network policies.
 * The objects are in `namespace`. The client is a pod {namespace, labels}, or {} for an address outside the cluster.
 */
export function reachablePorts(objects, namespace, client) {
  const selects = ({ matchLabels = {}, ...others }, labels = {}) => {
    if (Object.keys(others).length > 0) throw new Error("only matchLabels can be evaluated");
    return Object.entries(matchLabels).every(([key, value]) => labels[key] === value);
  };
  const isClient = ({ ipBlock, namespaceSelector, podSelector = {} }) => {
    if (ipBlock) return ipBlock.cidr === "0.0.0.0/0";
    if (!client.namespace || !selects(podSelector, client.labels)) return false;
    if (!namespaceSelector) return client.namespace === namespace;
    return selects(namespaceSelector, { "kubernetes.io/metadata.name": client.namespace });
  };
  // A list that is missing or empty allows everything.
  const allows = (list, matches) => !list?.length || list.some(matches);
  const policies = objects.filter((o) => o.kind === "NetworkPolicy" && o.spec.policyTypes.includes("Ingress"));
  const reached = [];
  for (const { metadata, spec } of objects.map(podOf).filter(Boolean)) {
    const own = policies.filter((policy) => selects(policy.spec.podSelector, metadata.labels));
    for (const { name, containerPort, protocol = "TCP" } of spec.containers.flatMap((c) => c.ports ?? [])) {
      const isPort = (entry) =>
        (entry.protocol ?? "TCP") === protocol && [undefined, name, containerPort].includes(entry.port);
      const admits = (rule) => allows(rule.from, isClient) && allows(rule.ports, isPort);
      if (allows(own, (policy) => policy.spec.ingress?.some(admits)))
        reached.push(`${metadata.labels["app.kubernetes.io/component"]}:${name}`);
    }
  }
  return reached.toSorted();
}
