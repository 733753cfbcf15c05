// As much of the API of Kubernetes as Helm needs to render a chart for an upgrade.
import { createServer } from "node:http";

const kinds = {
  v1: ["ConfigMap", "Pod", "Service", "ServiceAccount"],
  "apps/v1": ["Deployment", "StatefulSet"],
  "batch/v1": ["Job"],
  "policy/v1": ["PodDisruptionBudget"],
};

/** Starts a server in which the given objects exist. Returns its address, and a function that stops it. */
export async function startKubernetes(objects) {
  const groups = Object.keys(kinds)
    .filter((group) => group !== "v1")
    .map((groupVersion) => {
      const version = { groupVersion, version: "v1" };
      return { name: groupVersion.split("/")[0], versions: [version], preferredVersion: version };
    });
  const answers = {
    "/version": { major: "1", minor: "35", gitVersion: "v1.35.0" },
    "/api": { kind: "APIVersions", versions: ["v1"] },
    "/apis": { kind: "APIGroupList", apiVersion: "v1", groups },
  };
  const path = (groupVersion) => `${groupVersion === "v1" ? "/api" : "/apis"}/${groupVersion}`;
  const plural = (kind) => `${kind.toLowerCase()}s`;
  for (const [groupVersion, names] of Object.entries(kinds)) {
    const resources = names.map((kind) => ({
      name: plural(kind),
      singularName: kind.toLowerCase(),
      namespaced: true,
      kind,
      verbs: ["get"],
    }));
    answers[path(groupVersion)] = { kind: "APIResourceList", groupVersion, resources };
  }
  for (const object of objects) {
    const list = `${path(object.apiVersion)}/namespaces/default/${plural(object.kind)}`;
    answers[`${list}/${object.metadata.name}`] = object;
    (answers[list] ??= { apiVersion: object.apiVersion, kind: `${object.kind}List`, items: [] }).items.push(object);
  }

  const server = createServer((request, response) => {
    const answer = answers[request.url.split("?")[0]];
    response.writeHead(answer ? 200 : 404, { "Content-Type": "application/json" });
    response.end(
      JSON.stringify(answer ?? { kind: "Status", apiVersion: "v1", status: "Failure", reason: "NotFound", code: 404 }),
    );
  });
  await new Promise((started) => server.listen(0, "127.0.0.1", started));
  return {
    address: `http://127.0.0.1:${server.address().port}`,
    stop: () => (server.close(), server.closeAllConnections()),
  };
}
