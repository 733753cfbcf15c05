// Renders the chart, and has the files that its pods need.
import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after } from "node:test";
import { parseAllDocuments } from "yaml";

const { HELM } = process.env;
export const chart = join(import.meta.dirname ?? new URL(".", import.meta.url).pathname, "../tidemark");
/** Stands for /etc/tidemark. */
export const dir = mkdtempSync(join(tmpdir(), "tidemark-chart-"));
after(() => rmSync(dir, { recursive: true }));

/** Runs a program, and returns its exit code and output. */
export function run(program, args, env = {}) {
  return new Promise((resolve, reject) => {
    execFile(program, args, { env: { PATH: process.env.PATH, HOME: dir, ...env } }, (error, stdout, stderr) => {
      if (typeof (error?.code ?? 0) === "number") resolve({ status: error?.code ?? 0, stdout, stderr });
      else reject(error);
    });
  });
}

/** Runs a command of Helm for the chart with these values. */
export function helm(command, values, options = []) {
  const file = join(dir, "values.json");
  writeFileSync(file, JSON.stringify(values));
  return run(HELM, [...command, chart, "--values", file, ...options]);
}

/** Returns the objects that the chart makes of these values. */
export async function render(values, options) {
  const { status, stdout, stderr } = await helm(["template", "metrics"], values, options);
  assert.equal(status, 0, stderr);
  return parseAllDocuments(stdout)
    .map((document) => {
      assert.deepEqual(document.errors, []);
      return document.toJS();
    })
    .filter(Boolean);
}

/** Returns the text of the configuration, which is the same for all roles. */
export const configFile = (objects) =>
  objects.find((o) => o.kind === "StatefulSet").spec.template.metadata.annotations["tidemark/config"];

/** Returns the text of the settings for the Operator's resources, if a pod has them. */
export const operatorFile = (objects) =>
  objects.map((o) => o.spec?.template?.metadata.annotations?.["tidemark/operator"]).find(Boolean);

/** Returns the files of the chart's Secret with prometheus.yml, by their paths in its volume. */
export function prometheusFiles(objects) {
  const secret = objects.find((o) => o.kind === "Secret" && o.metadata.name.endsWith("-prometheus"));
  if (!secret) return {};
  const volume = objects.flatMap((o) => o.spec?.template?.spec.volumes ?? []).find((v) => v.name === "prometheus");
  assert.equal(volume.secret.secretName, secret.metadata.name);
  return Object.fromEntries(
    volume.secret.items.map(({ key, path }) => [path, Buffer.from(secret.data[key], "base64").toString()]),
  );
}

/** Writes the configuration and the rules to `dir`, where pods have /etc/tidemark. */
export function writeFiles(objects) {
  const dataOf = (suffix) =>
    objects.find((o) => o.kind === "ConfigMap" && o.metadata.name.endsWith(suffix))?.data ?? {};
  const files = {
    config: { "tidemark.yaml": configFile(objects) },
    rules: dataOf("-rules"),
    prometheus: prometheusFiles(objects),
    operator: { "operator.yaml": operatorFile(objects) ?? "" },
  };
  for (const [volume, data] of Object.entries(files)) {
    const folder = join(dir, volume);
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder);
    for (const [name, text] of Object.entries(data)) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), text.replaceAll("/etc/tidemark/", `${dir}/`));
    }
  }
}

/** Writes the files of the Secrets `tls`, `join` and `web`, and an empty folder of dashboards. */
export function writeSecrets() {
  for (const name of ["tls", "join", "web", "dashboards"]) mkdirSync(join(dir, name));
  const tls = (name) => join(dir, "tls", name);
  execFileSync(
    "openssl",
    [
      "req",
      "-x509",
      "-newkey",
      "ec",
      "-pkeyopt",
      "ec_paramgen_curve:prime256v1",
      "-nodes",
      "-days",
      "2",
      "-subj",
      "/CN=tidemark",
      "-addext",
      "subjectAltName=DNS:tidemark",
      "-keyout",
      tls("tls.key"),
      "-out",
      tls("tls.crt"),
    ],
    { stdio: "pipe" },
  );
  execFileSync("cp", [tls("tls.crt"), tls("ca.crt")]);
  writeFileSync(join(dir, "join/token"), "0123456789abcdef\n");
  writeFileSync(
    join(dir, "web/web.yaml"),
    `tls_server_config: {cert_file: ${tls("tls.crt")}, key_file: ${tls("tls.key")}}\n`,
  );
}
