// Renders the chart with many values, and checks every object and every configuration.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import test, { before } from "node:test";
import { parseAllDocuments } from "yaml";
import {
  chart,
  configFile,
  dir,
  helm,
  operatorFile,
  prometheusFiles,
  render,
  run,
  writeFiles,
  writeSecrets,
} from "./chart.mjs";
import { addressErrors, podOf, reachablePorts, referenceErrors, schemaErrors, securityErrors } from "./objects.mjs";

before(writeSecrets);

/** Checks the configuration with the command line of each pod that runs Tidemark. */
async function configErrors(objects) {
  writeFiles(objects);
  const errors = [];
  for (const object of objects.filter((o) => ["Deployment", "StatefulSet"].includes(o.kind))) {
    const [container] = podOf(object).spec.containers;
    const variables = { POD_NAME: `${object.metadata.name}-0`, ZONE: "zone-1" };
    const [program, command, config, ...options] = container.command.map((word) =>
      word.replace(/\$\((\w+)\)/g, (_, name) => {
        assert.ok(
          container.env.some((variable) => variable.name === name),
          `${name} is not set`,
        );
        return variables[name];
      }),
    );
    assert.deepEqual([program, command], ["/usr/bin/tidemark", "run"]);
    const file = config.replace("--config.file=/etc/tidemark", dir);
    const keys = container.envFrom ? { AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" } : {};
    const { status, stderr } = await run(
      process.env.TIDEMARK,
      ["check-config", file, ...options.map((option) => option.replace("/etc/tidemark", dir))],
      keys,
    );
    if (status !== 0) errors.push(`${object.metadata.name}: ${stderr}`);
    const advertised = options.find((option) => option.startsWith("--advertise="));
    if (advertised) errors.push(...addressErrors(advertised.slice("--advertise=".length), objects));
  }
  return errors;
}

const configOf = (objects) => parseAllDocuments(configFile(objects))[0].toJS();

async function allErrors(objects) {
  return [
    ...objects.flatMap(schemaErrors),
    ...objects.flatMap(securityErrors),
    ...referenceErrors(objects),
    ...(await configErrors(objects)),
    ...(configOf(objects).cluster?.seeds ?? []).flatMap((address) => addressErrors(address, objects)),
  ];
}

const s3 = {
  bucket: "metrics",
  prefix: "blocks",
  endpoint: "https://minio.storage:9000",
  region: "eu-1",
  pathStyle: true,
  secret: "s3",
};
const role = {
  s3: { bucket: "metrics", region: "eu-1" },
  serviceAccount: { annotations: { "eks.amazonaws.com/role-arn": "arn:aws:iam::123456789012:role/tidemark" } },
};
const rules = {
  "node.yml": { groups: [{ name: "node", rules: [{ record: "job:up:sum", expr: "sum by (job) (up)" }] }] },
};
const scaled = { autoscaling: { enabled: true } };
const placed = {
  spread: "DoNotSchedule",
  nodeSelector: { disk: "fast" },
  tolerations: [{ key: "metrics", operator: "Exists" }],
  priorityClassName: "high",
  podAnnotations: { a: "b" },
  affinity: {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [{ matchExpressions: [{ key: "arch", operator: "In", values: ["amd64"] }] }],
      },
    },
  },
};
const secrets = {
  tls: { secret: "tls" },
  joinToken: { secret: "join" },
  web: { secret: "web", https: true },
  test: { secret: "http" },
};
const outside = {
  ingress: {
    enabled: true,
    className: "nginx",
    hosts: ["metrics.example"],
    tls: [{ secretName: "metrics", hosts: ["metrics.example"] }],
    annotations: { a: "b" },
  },
  httpRoute: { enabled: true, parentRefs: [{ name: "public", namespace: "gateways" }], hostnames: ["metrics.example"] },
  networkPolicy: { enabled: true, from: [{ namespaceSelector: {} }] },
  serviceMonitor: {
    enabled: true,
    labels: { release: "prometheus" },
    endpoint: { authorization: { credentials: { name: "token", key: "token" } } },
  },
};
const scraping = { prometheus: { files: { "prometheus.yml": "global: {scrape_interval: 20s}\n" } } };
const sidecar = {
  image: "busybox",
  securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } },
  volumeMounts: [{ name: "shared", mountPath: "/shared" }],
};
const platform = {
  ...scraping,
  podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null },
  networkPolicy: { scraperEgress: { enabled: true, rules: [{ to: [{ ipBlock: { cidr: "10.1.0.0/16" } }] }] } },
  querier: {
    initContainers: [{ name: "before", ...sidecar }],
    extraContainers: [{ name: "beside", ...sidecar }],
    extraVolumes: [{ name: "shared", emptyDir: {} }],
    extraVolumeMounts: sidecar.volumeMounts,
  },
  extraObjects: [
    { apiVersion: "v1", kind: "ConfigMap", metadata: { name: "plain" }, data: { text: "{{ $labels.job }}" } },
    "{apiVersion: v1, kind: ConfigMap, metadata: {name: {{ .Release.Name }}-rendered}}",
  ],
};
const sets = {
  "the values of a platform": platform,
  "no values": {},
  "a single process": { mode: "single" },
  "a single process with everything": {
    mode: "single",
    s3,
    rules,
    ...outside,
    web: secrets.web,
    config: { otlp: { grpc_listen: ":4317" } },
  },
  "a bucket": { s3 },
  backups: { s3: { secret: "s3" }, backup: { store: "s3://backups/tidemark" } },
  "a bucket of Amazon's": { s3: { bucket: "metrics", secret: "s3" } },
  "a role for the bucket": role,
  "a single process with a role for the bucket": { mode: "single", ...role },
  secrets: secrets,
  "TLS in place of a join token": { tls: secrets.tls, joinToken: { create: false } },
  "access from outside": outside,
  "access to everybody": {
    networkPolicy: { namespaces: ["*"] },
    config: { otlp: { grpc_listen: "0.0.0.0:4317" }, jaeger: { thrift_compact_listen: ":6831" } },
  },
  "rules and dashboards": {
    rules,
    dashboards: { configMap: "dashboards" },
    config: { ruler: { alertmanagers: ["http://alertmanager:9093"] } },
  },
  scraping: { prometheus: { files: { "prometheus.yml": { scrape_configs: [{ job_name: "a" }] }, "b.yml": "{}\n" } } },
  "the Operator's resources": { operator: { spec: { probeSelector: {}, enforcedSampleLimit: 5000000 } } },
  autoscaling: { s3, distributor: scaled, querier: scaled, compactor: scaled, ruler: scaled },
  "one ingester": { ingester: { replicas: 1 }, config: { cluster: { replication_factor: 1 } } },
  "nine ingesters and five replicas": {
    ingester: { replicas: 9, ...placed },
    config: { cluster: { replication_factor: 5 } },
  },
  places: {
    ingester: { persistence: { size: "1Ti", storageClass: "fast", annotations: { a: "b" } }, ...placed },
    distributor: placed,
    querier: placed,
    ruler: placed,
  },
  "more for all pods": {
    env: [{ name: "TZ", value: "UTC" }],
    envFrom: [{ secretRef: { name: "more" } }],
    podLabels: { team: "a" },
    imagePullSecrets: [{ name: "registry" }],
    volumes: [{ name: "passwords", secret: { secretName: "passwords" } }],
    volumeMounts: [{ name: "passwords", mountPath: "/etc/passwords" }],
    serviceAccount: { create: false, name: "mine" },
    fullnameOverride: "a-name-that-is-much-longer-than-the-names-of-pods-may-be",
  },
  "large numbers": {
    config: {
      limits: { max_global_series_per_user: 5000000, tenants: [{ name: "a", max_global_series_per_user: 123456789 }] },
      shards: 64,
    },
  },
};

for (const [name, values] of Object.entries(sets)) {
  test(`renders valid objects with ${name}`, async () => {
    const { status, stdout } = await helm(["lint", "--strict"], values);
    assert.equal(status, 0, stdout);
    assert.deepEqual(await allErrors(await render(values)), []);
  });
}

test("config is merged into what the chart sets", async () => {
  const config = configOf(
    await render({
      ...secrets,
      config: {
        retention: "90d",
        http: { shutdown_delay: "3s" },
        cluster: { dead_node_timeout: "1h", tls: { server_name: "other" } },
      },
    }),
  );
  assert.equal(config.retention, "90d");
  assert.deepEqual(config.http, {
    listen: ":9009",
    shutdown_delay: "3s",
    web_config_file: "/etc/tidemark/web/web.yaml",
  });
  assert.equal(config.cluster.dead_node_timeout, "1h");
  assert.equal(config.cluster.seeds.length, 3);
  assert.equal(config.cluster.tls.server_name, "other");
  assert.equal(config.cluster.tls.ca_file, "/etc/tidemark/tls/ca.crt");
});

test("scrapers and rulers have files where prometheus.yml expects them, and no ConfigMap has them", async () => {
  const files = { "prometheus.yml": "password: hunter2\n", "rules/a.yml": "{}\n", "rules_a.yml": "" };
  const mounts = [
    { path: "/etc/secrets/etcd", secret: "etcd" },
    { path: "/etc/rules", configMap: "rules" },
  ];
  /** Returns what a role has outside /etc/tidemark, as {path: name of the Secret or ConfigMap}. */
  const mounted = (objects, role) => {
    const { containers, volumes } = podOf(objects.find((o) => o.spec?.template && o.metadata.name.endsWith(role))).spec;
    const source = ({ secret, configMap }) => secret?.secretName ?? configMap.name;
    return Object.fromEntries(
      containers[0].volumeMounts
        .filter(({ mountPath }) => !mountPath.includes("/tidemark"))
        .map(({ name, mountPath }) => [mountPath, source(volumes.find((v) => v.name === name))]),
    );
  };
  const objects = await render({ prometheus: { files, mounts, directory: "/etc/config" } });
  assert.deepEqual(objects.flatMap(schemaErrors), []);
  assert.deepEqual(prometheusFiles(objects), files);
  assert.doesNotMatch(JSON.stringify(objects), /hunter2|nodes\/proxy/);
  assert.match(JSON.stringify(objects), /--prometheus.config=\/etc\/config\/prometheus.yml/);
  const expected = { "/etc/config": "metrics-tidemark-prometheus", "/etc/secrets/etcd": "etcd", "/etc/rules": "rules" };
  assert.deepEqual(
    ["scraper", "ruler", "querier"].map((role) => mounted(objects, role)),
    [expected, expected, {}],
  );

  const own = await render({ prometheus: { secret: "mine", directory: "/etc/config", nodesProxy: true } });
  assert.deepEqual([mounted(own, "scraper"), prometheusFiles(own)], [{ "/etc/config": "mine" }, {}]);
  assert.match(JSON.stringify(own), /nodes\/proxy/);
  await assert.rejects(render({ prometheus: { files, secret: "mine" } }), /either/);
});

test("the Operator's resources and Secrets can be read only where the values say", async () => {
  const rights = (objects) =>
    Object.fromEntries(
      objects
        .filter((o) => o.rules && o.metadata.name.endsWith("-operator"))
        .map((o) => [o.metadata.namespace ?? "*", o.rules.flatMap((rule) => rule.resources)]),
    );
  const spec = { serviceMonitorSelector: {}, serviceMonitorNamespaceSelector: {}, ruleSelector: {}, namespace: "own" };
  const objects = await render({ operator: { spec, secretNamespaces: ["shop"] } });
  assert.deepEqual(objects.flatMap(schemaErrors), []);
  assert.deepEqual(rights(objects), {
    "*": ["servicemonitors"],
    own: ["prometheusrules"],
    shop: ["configmaps", "secrets"],
  });
  assert.deepEqual(JSON.parse(operatorFile(objects)), spec);
  const withToken = objects.filter((o) => o.spec?.template?.spec.automountServiceAccountToken);
  assert.deepEqual(
    withToken.map((o) => o.metadata.name),
    ["metrics-tidemark-ruler", "metrics-tidemark-ingester", "metrics-tidemark-scraper"],
  );
  assert.deepEqual(rights(await render({ operator: { spec }, prometheus: { rbac: false } })), {});
});

test("pods use the role of the service account", async () => {
  for (const mode of ["cluster", "single"]) {
    const objects = await render({ mode, ...role });
    const { metadata } = objects.find((o) => o.kind === "ServiceAccount" && o.metadata.name === "metrics-tidemark");
    assert.deepEqual(metadata.annotations, role.serviceAccount.annotations);
    for (const object of objects.filter((o) => ["Deployment", "StatefulSet"].includes(o.kind))) {
      const { serviceAccountName, containers } = podOf(object).spec;
      assert.equal(serviceAccountName, metadata.name);
      assert.equal(containers[0].envFrom, undefined);
    }
  }
});

test("compactors exist only with a store that needs them", async () => {
  const compactors = async (values) =>
    (await render(values)).filter((o) => o.kind === "Deployment" && o.metadata.name.endsWith("-compactor")).length;
  const counts = [];
  for (const values of [
    {},
    { s3 },
    { config: { blocks: { store: "/mnt/blocks" } } },
    { config: { blocks: { store: "none" } } },
  ])
    counts.push(await compactors(values));
  assert.deepEqual(counts, [0, 1, 1, 0]);
});

test("the chart depends on nothing but its values, and gives the same bytes each time", async () => {
  const templates = readdirSync(`${chart}/templates`).filter((name) => /\.(yaml|tpl)$/.test(name));
  const text = templates.map((name) => readFileSync(`${chart}/templates/${name}`, "utf8")).join("");
  assert.doesNotMatch(text, /\blookup\b|\.Release\.(Is|Revision)|\.Capabilities|helm\.sh\/hook/);
  const values = {
    ...platform,
    ...secrets,
    s3,
    rules,
    operator: { spec: { ruleSelector: {} }, secretNamespaces: ["b", "a"] },
  };
  for (const each of [values, {}]) {
    const first = await helm(["template", "metrics"], each);
    const second = await helm(["template", "metrics"], each, ["--is-upgrade"]);
    assert.match(first.stdout, /kind: Secret/);
    assert.equal(first.stdout, second.stdout);
  }
});

/** Returns the different volumes from which the pods that talk to ingesters have their join token. */
function joinVolumes(objects) {
  const pods = objects.filter((o) => podOf(o)?.metadata.annotations["tidemark/config"]).map(podOf);
  const volumes = pods.map(({ spec }) => spec.volumes.find((v) => v.name === "join")?.secret ?? null);
  return [...new Set(volumes.map((volume) => JSON.stringify(volume)))].map((text) => JSON.parse(text));
}

test("a cluster requires a join token that Kubernetes makes for an account without rights", async () => {
  const name = "metrics-tidemark-join-token";
  for (const values of [
    {},
    { s3, ...scraping, operator: { spec: { ruleSelector: {} } }, serviceAccount: { create: false } },
  ]) {
    const objects = await render(values);
    const { join_token_file, join_token_optional } = configOf(objects).cluster;
    assert.deepEqual([join_token_file, join_token_optional], ["/etc/tidemark/join/token", false]);
    assert.deepEqual(joinVolumes(objects), [{ secretName: name, items: [{ key: "token", path: "token" }] }]);
    // The order matters, because Kubernetes deletes such a Secret if its account does not exist yet.
    const [account, secret] = objects.filter((o) => o.metadata.name === name);
    assert.deepEqual([account.kind, secret.type], ["ServiceAccount", "kubernetes.io/service-account-token"]);
    assert.equal(secret.metadata.annotations["kubernetes.io/service-account.name"], name);
    assert.deepEqual([secret.data, secret.stringData], [undefined, undefined]);
    // Kubernetes takes the Secrets that an account lists for its own, and removes those that it sees unused.
    assert.equal(account.secrets, undefined);
    for (const { metadata } of [account, secret]) assert.equal(metadata.annotations["helm.sh/resource-policy"], "keep");
    const used = objects.flatMap((o) => [podOf(o)?.spec.serviceAccountName, ...(o.subjects ?? []).map((s) => s.name)]);
    assert.ok(!used.includes(name));
  }
  assert.equal(configOf(await render({ joinToken: { optional: true } })).cluster.join_token_optional, true);
});

test("the chart makes no join token that is not needed", async () => {
  for (const [values, volume] of [
    [{ joinToken: { secret: "mine" } }, { secretName: "mine" }],
    [{ joinToken: { create: false }, envFrom: [{ secretRef: { name: "token" } }] }, null],
    [{ mode: "single" }, null],
  ]) {
    const objects = await render(values);
    assert.doesNotMatch(JSON.stringify(objects), /-join-token/);
    assert.deepEqual(joinVolumes(objects), [volume]);
    assert.equal(configFile(objects).includes("join_token_file"), volume !== null);
  }
});

// The names of the ports that each client reaches. A pod of the release reaches all of them in each case.
const all = ["http", "jaeger-binary", "jaeger-compact", "otlp-grpc", "rpc", "streams"];
const receivers = all.slice(0, 4);
const guarded = ["http", "otlp-grpc"];
const listed = { namespaces: ["monitoring", "2027"] };
const monitoring = { namespaceSelector: { matchLabels: { "kubernetes.io/metadata.name": "monitoring" } } };
const access = {
  "no values": [{}, { own: receivers }],
  "named namespaces": [{ networkPolicy: listed }, { own: receivers, monitoring: receivers }],
  "all namespaces": [
    { networkPolicy: { namespaces: ["*"] } },
    { own: receivers, monitoring: receivers, other: receivers },
  ],
  "peers in place of the own namespace": [{ networkPolicy: { from: [monitoring] } }, { monitoring: receivers }],
  "an Ingress for a named namespace": [
    { ingress: outside.ingress, networkPolicy: listed },
    { own: receivers, monitoring: receivers },
  ],
  "users and an Ingress": [
    { web: secrets.web, ingress: outside.ingress },
    { own: receivers, monitoring: guarded, other: guarded, outside: guarded },
  ],
  "users and named namespaces": [
    { web: secrets.web, networkPolicy: listed },
    { own: receivers, monitoring: receivers },
  ],
  "users and peers": [{ web: secrets.web, networkPolicy: { from: [monitoring] } }, { monitoring: receivers }],
  "no policy": [{ networkPolicy: { enabled: false } }, { own: all, monitoring: all, other: all, outside: all }],
};
for (const [name, [values, expected]] of Object.entries(access)) {
  test(`who reaches which port with ${name}`, async () => {
    const config = {
      otlp: { grpc_listen: ":4317" },
      jaeger: { thrift_compact_listen: ":6831", thrift_binary_listen: ":6832" },
    };
    const labels = { "app.kubernetes.io/name": "tidemark", "app.kubernetes.io/instance": "metrics" };
    const clients = {
      release: { namespace: "own", labels },
      own: { namespace: "own" },
      monitoring: { namespace: "monitoring" },
      other: { namespace: "other", labels }, // Everybody can give a pod these labels.
      outside: {},
    };
    for (const mode of ["cluster", "single"]) {
      const objects = await render({ mode, s3, ...scraping, config, ...values }, ["--namespace=own"]);
      const unprotected = objects.filter((o) => o.kind !== "NetworkPolicy");
      const ports = reachablePorts(unprotected, "own", {});
      assert.equal(ports.length, mode === "single" ? 4 : 11);
      assert.deepEqual(objects.flatMap(schemaErrors), []);
      for (const [who, client] of Object.entries(clients)) {
        const names = { release: all, ...expected }[who] ?? [];
        assert.deepEqual(
          { mode, who, ports: reachablePorts(objects, "own", client) },
          { mode, who, ports: ports.filter((port) => names.includes(port.split(":")[1])) },
        );
      }
    }
  });
}

test("pods with another mode or name lack their key in the immutable ConfigMap", async () => {
  const installed = (await render({})).find((o) => o.immutable);
  for (const values of [{ mode: "single" }, { nameOverride: "other" }, { fullnameOverride: "other" }]) {
    const objects = (await render(values)).map((o) => (o.metadata.name === installed.metadata.name ? installed : o));
    const refused = referenceErrors(objects).filter((error) => error.includes("no key"));
    assert.equal(refused.length, objects.filter((o) => o.spec?.template).length);
  }
});

test("the values of a platform reach only what they name", async () => {
  const objects = await render(platform);
  const named = (kind, name) => objects.find((o) => o.kind === kind && o.metadata.name === name);
  assert.doesNotMatch(JSON.stringify(objects), /65532|runAsUser/);
  const [querier, ruler] = ["querier", "ruler"].map(
    (role) => podOf(named("Deployment", `metrics-tidemark-${role}`)).spec,
  );
  assert.deepEqual(
    [...querier.initContainers, ...querier.containers].map(({ name }) => name),
    ["before", "tidemark", "beside"],
  );
  assert.ok(querier.containers[0].command.includes("--set=http.status_scrape_interval=20s"));
  assert.doesNotMatch(JSON.stringify(ruler), /shared/);
  assert.equal(named("ConfigMap", "plain").data.text, "{{ $labels.job }}");
  assert.ok(named("ConfigMap", "metrics-rendered"));
  const { egress } = named("NetworkPolicy", "metrics-tidemark-scraper").spec;
  assert.deepEqual(egress.at(-1), platform.networkPolicy.scraperEgress.rules[0]);
});

test("the HTTPRoute and the Ingress lead each path to the same Service", async () => {
  const objects = await render(outside);
  const [ingress, route] = ["Ingress", "HTTPRoute"].map((kind) => objects.find((o) => o.kind === kind).spec.rules);
  assert.deepEqual(
    route.flatMap(({ matches, backendRefs }) => matches.map(({ path }) => [path.value, backendRefs[0].name])),
    ingress[0].http.paths.map(({ path, backend }) => [path, backend.service.name]),
  );
});

test("the Ingress leads each write to the distributors", async () => {
  const { paths } = (await render(outside)).find((o) => o.kind === "Ingress").spec.rules[0].http;
  const prefixes = paths.filter(({ backend }) => backend.service.name.endsWith("-distributor")).map(({ path }) => path);
  const endpoints = readFileSync(new URL("../../docs/reference/endpoints.md", import.meta.url), "utf8");
  const rows = endpoints.split("\n").filter((row) => /POST[^|]*\| write \|/.test(row));
  const written = rows.flatMap((row) => row.split("|")[1].match(/\/[^`]*/g));
  assert.ok(written.includes("/api/v1/write"));
  // A path that begins with the name of an index has no prefix.
  assert.deepEqual(
    written.filter((path) => !path.startsWith("/{") && !prefixes.some((prefix) => path.startsWith(prefix))),
    [],
  );
});

test("the queue of a scraper outlives its pod", async () => {
  const values = { prometheus: { files: { "prometheus.yml": "{}\n" } }, scraper: { persistence: { size: "9Gi" } } };
  const scrapers = (await render(values)).find((o) => o.kind === "StatefulSet" && o.metadata.name.endsWith("-scraper"));
  assert.equal(scrapers.spec.volumeClaimTemplates[0].spec.resources.requests.storage, "9Gi");
  assert.doesNotMatch(JSON.stringify(scrapers), /emptyDir/);
});

test("scrapers get the storage class of the ingesters, since there may be no default one", async () => {
  const classOf = async (persistence) => {
    const values = {
      prometheus: { files: { "prometheus.yml": "{}\n" } },
      ingester: { persistence: { storageClass: "fast" } },
    };
    const objects = await render({ ...values, scraper: { persistence } });
    const scrapers = objects.find((o) => o.kind === "StatefulSet" && o.metadata.name.endsWith("-scraper"));
    return scrapers.spec.volumeClaimTemplates[0].spec.storageClassName;
  };
  assert.equal(await classOf({}), "fast");
  assert.equal(await classOf({ storageClass: "cheap" }), "cheap");
});

test("new rules restart only the pods that evaluate them", async () => {
  const pods = (objects) =>
    new Map(
      objects.filter((o) => o.kind !== "Pod" && podOf(o)).map((o) => [o.metadata.name, JSON.stringify(podOf(o))]),
    );
  const [before, after] = [
    pods(await render({ rules })),
    pods(await render({ rules: { ...rules, "more.yml": { groups: [] } } })),
  ];
  assert.deepEqual(
    [...before.keys()].filter((name) => before.get(name) !== after.get(name)),
    ["metrics-tidemark-ruler"],
  );
});

const wrong = {
  "an unknown key": [{ ingestr: { replicas: 3 } }, /ingestr/],
  "an unknown key of a role": [{ querier: { replica: 3 } }, /replica/],
  "a word for a number": [{ ingester: { replicas: "three" } }, /replicas/],
  "autoscaled ingesters": [{ ingester: scaled }, /autoscaling/],
  "an address that the chart sets": [{ config: { http: { listen: ":80" } } }, /listen/],
  "an unknown key of the configuration": [{ config: { query: { timeot: "1m" } } }, /timeot/],
  "a malformed duration": [{ config: { retention: "soon" } }, /retention/],
  "an HTTPRoute without a Gateway": [{ httpRoute: { enabled: true }, web: secrets.web }, /parentRefs/],
  "an Ingress without users or clients": [{ ingress: outside.ingress }, /web.secret.*networkPolicy.namespaces/],
  "an HTTPRoute without users, clients or a policy": [
    { httpRoute: outside.httpRoute, networkPolicy: { enabled: false } },
    /web.secret.*networkPolicy.namespaces/,
  ],
  "a pattern for a namespace": [{ networkPolicy: { namespaces: ["team-*"] } }, /namespaces/],
  "a cluster without a join token or TLS": [{ joinToken: { create: false } }, /needs a join token or TLS/],
  "the values of a chart without a join token": [{ joinToken: { create: null } }, /reset-then-reuse-values/],
  "the values of an older chart": [{ ingester: { drainTimeoutSeconds: null } }, /reset-then-reuse-values/],
  "too few ingesters": [
    { ingester: { replicas: 2 } },
    /ingester.replicas must be at least config.cluster.replication_factor, which is 3/,
  ],
};
for (const [name, [values, message]] of Object.entries(wrong)) {
  test(`refuses ${name}`, async () => {
    const { status, stderr } = await helm(["template", "metrics"], values);
    assert.notEqual(status, 0);
    assert.match(stderr, message);
  });
}

// These show that the checks above can fail.
const planted = {
  "an invalid configuration": [{ config: { retention: "13m" } }, () => {}, /retention/],
  "an invalid rule": [
    { rules: { "a.yml": { groups: [{ name: "a", rules: [{ record: "a", expr: "sum(" }] }] } } },
    () => {},
    /a\.yml/,
  ],
  "an unknown key of an object": [
    {},
    (set) => {
      set.spec.template.spec.containers[0].readinessProbe.httpGet.prot = 1;
    },
    /httpGet\/prot is unknown/,
  ],
  "a wrong type in an object": [
    {},
    (set) => {
      set.spec.replicas = "3";
    },
    /\/spec\/replicas violates .*integer/,
  ],
  "a pod that runs as root": [
    {},
    (set) => {
      set.spec.template.spec.securityContext.runAsUser = 0;
    },
    /may run as root/,
  ],
  "a missing volume": [
    {},
    (set) => {
      set.spec.template.spec.volumes = [];
    },
    /no volume config/,
  ],
  "a seed without a pod": [
    {},
    (set) => {
      set.spec.replicas = 2;
    },
    /metrics-tidemark-ingester-2.* leads nowhere/,
  ],
};
for (const [name, [values, change, message]] of Object.entries(planted)) {
  test(`finds ${name}`, async () => {
    const objects = await render(values);
    change(objects.find((o) => o.kind === "StatefulSet"));
    assert.match((await allErrors(objects)).join("\n"), message);
  });
}

test("backups use the server of the blocks, unless config names another", async () => {
  const backup = { store: "s3://backups/tidemark", keep: 7 };
  const config = configOf(await render({ s3, backup, config: { backup: { s3: { region: "eu-2" } } } }));
  assert.deepEqual(config.backup, {
    ...backup,
    interval: "1d",
    keep_weekly: 0,
    keep_monthly: 0,
    s3: { endpoint: s3.endpoint, region: "eu-2", path_style: true },
  });
  assert.equal(config.blocks.s3.region, s3.region);
  assert.equal(configOf(await render({ s3 })).backup, undefined);
});

for (const options of [
  "--series 100k --replicas 1 --retention 90d --tiering-after 7d --s3-bucket cold",
  "--series 40M --zones 3 --retention 90d --store s3 --s3-bucket 2027 --downsample --retention-1h 5y",
]) {
  test(`the values of tidemark capacity ${options}`, async () => {
    const output = async (format) => (await run(process.env.TIDEMARK, ["capacity", ...format.split(" ")])).stdout;
    const plan = JSON.parse(await output(`--json ${options.replace(/ --s3-bucket \S+/, "")}`));
    const objects = await render(parseAllDocuments(await output(`--helm ${options}`))[0].toJS());
    assert.deepEqual(await allErrors(objects), []);
    assert.equal(configOf(objects).retention, "90d");
    const nodes = objects.find((object) => object.kind === "StatefulSet");
    const memory = parseInt(podOf(nodes).spec.containers[0].resources.limits.memory) * 2 ** 20;
    const disk = parseInt(nodes.spec.volumeClaimTemplates[0].spec.resources.requests.storage) * 2 ** 30;
    assert.equal(nodes.spec.replicas, plan.nodes);
    assert.ok(memory * plan.headroom.memory >= plan.after_failure.memory_bytes && disk >= plan.machine.disk_bytes);
  });
}

test("senders write to a distributor in their own zone", async () => {
  async function distributions(values) {
    const services = (await render(values)).filter((o) => o.spec?.trafficDistribution);
    return services.map(({ metadata, spec }) => [metadata.name, spec.trafficDistribution]);
  }
  assert.deepEqual(await distributions({}), [["metrics-tidemark-distributor", "PreferClose"]]);
  assert.deepEqual(await distributions({ distributor: { trafficDistribution: "" } }), []);
  const plan = await run(process.env.TIDEMARK, "capacity --helm --series 1M --zones 3".split(" "));
  assert.equal(parseAllDocuments(plan.stdout)[0].toJS().distributor.replicas, 3);
});

test("the values of the pilot", async () => {
  const page = readFileSync(new URL("../../docs/tutorials/kube-prometheus-stack.md", import.meta.url), "utf8");
  const file = (name) => parseAllDocuments(page.split(`# ${name}\n`)[1].split("```")[0])[0].toJS();
  // The release of the tutorial has the name of the chart, and so gives its objects this name.
  const objects = await render({ ...file("tidemark-values.yaml"), fullnameOverride: "tidemark" });
  assert.deepEqual(await allErrors(objects), []);
  const { prometheus, grafana } = file("stack-values.yaml");
  for (const [{ url }, role] of [
    [prometheus.prometheusSpec.remoteWrite[0], "distributor"],
    [grafana.additionalDataSources[0], "querier"],
  ]) {
    const { hostname, port } = new URL(url);
    const service = objects.find((o) => o.kind === "Service" && `${o.metadata.name}.tidemark` === hostname);
    assert.equal(service.spec.selector["app.kubernetes.io/component"], role);
    assert.ok(service.spec.ports.some((each) => each.port === Number(port)));
    assert.ok(reachablePorts(objects, "tidemark", { namespace: "monitoring" }).includes(`${role}:http`));
  }
});
