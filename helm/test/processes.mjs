// Runs the commands, probes and jobs that the chart renders, with each pod as a process. test.sh starts this in its own network and
// mount namespace, so that the names of pods and services can be in /etc/hosts.
import assert from "node:assert/strict";
import {spawn} from "node:child_process";
import {once} from "node:events";
import {mkdirSync, openSync, readFileSync, rmSync, writeFileSync} from "node:fs";
import {join} from "node:path";
import test, {afterEach, before} from "node:test";
import {setTimeout as sleep} from "node:timers/promises";
import {dir, render, renderUpgrade, run, writeFiles, writeSecrets} from "./chart.mjs";
import {podOf} from "./objects.mjs";

const {TIDEMARK} = process.env;
let pods = [];

before(async () => {
    writeSecrets();
    assert.equal((await run("ip", ["link", "set", "lo", "up"])).status, 0);
    writeFileSync(join(dir, "hosts"), "");
    assert.equal((await run("mount", ["--bind", join(dir, "hosts"), "/etc/hosts"])).status, 0);
});
afterEach(() => pods.forEach((pod) => pod.process.kill("SIGKILL")));

/** Replaces the variables and paths in the command of a container. */
function argumentsOf(container, name) {
    const variables = {POD_NAME: name, ZONE: `zone-${name.at(-1)}`};
    const folders = {"/etc/tidemark/": `${dir}/`, "/var/lib/tidemark/": `${dir}/data/${name}/`, "/tmp/": `${dir}/${name}-`};
    return container.command.slice(1).map((word) => word.replace(/\$\((\w+)\)/g, (_, variable) => variables[variable])
        .replace(/(?<![^=])\/(etc\/tidemark|var\/lib\/tidemark|tmp)\//, (folder) => folders[folder]));
}

/** Starts all pods, each with its own address, and waits for their readiness probes. */
async function startPods(objects) {
    writeFiles(objects);
    pods = objects.filter((o) => ["Deployment", "StatefulSet"].includes(o.kind)).flatMap((object) =>
        Array.from({length: object.spec.replicas}, (_, n) => ({object, name: `${object.metadata.name}-${n}`, container: podOf(object).spec.containers[0]})));
    pods.forEach((pod, n) => { pod.address = `127.0.1.${n + 1}`; });
    const services = objects.filter((o) => o.kind === "Service").map(({metadata: {name, labels}}) => {
        const component = "app.kubernetes.io/component";
        return `${pods.find(({object}) => object.metadata.labels[component] === labels[component]).address} ${name}`;
    });
    writeFileSync(join(dir, "hosts"), [...pods.map(({address, name, object}) => `${address} ${name}.${object.spec.serviceName}`), ...services, ""].join("\n"));

    for (const pod of pods) {
        mkdirSync(join(dir, "data", pod.name), {recursive: true});
        pod.log = join(dir, "data", pod.name, "log");
        const log = openSync(pod.log, "w");
        const listen = [`--web.listen-address=${pod.address}:9009`, ...(pod.name.includes("-ingester-") ? [`--rpc-listen=${pod.address}:9095`] : [])];
        pod.process = spawn(TIDEMARK, [...argumentsOf(pod.container, pod.name), ...listen], {stdio: ["ignore", log, log]});
        pod.ended = once(pod.process, "exit");
    }
    for (const pod of pods) await probe(pod, "readinessProbe");
    for (const pod of pods) await probe(pod, "livenessProbe");
}

async function probe(pod, kind) {
    const {path} = pod.container[kind].httpGet;
    while (!await fetch(`http://${pod.address}:9009${path}`).then((response) => response.ok, () => false)) {
        assert.equal(pod.process.exitCode, null, `${pod.name} has ended: ${readFileSync(pod.log, "utf8")}`);
        await sleep(100);
    }
}

/** Runs containers like those of a Job or of `helm test`. */
async function runContainers(containers) {
    for (const container of containers) {
        rmSync(join(dir, `${container.name}-blocks`), {recursive: true, force: true});
        const {status, stdout, stderr} = await run(TIDEMARK, argumentsOf(container, container.name));
        assert.equal(status, 0, `${container.command.join(" ")}: ${stdout}${stderr}`);
    }
}

async function stopPods(which) {
    for (const pod of which) pod.process.kill("SIGTERM");
    for (const pod of which) assert.deepEqual(await pod.ended, [0, null], readFileSync(pod.log, "utf8"));
}

const testOf = (objects) => podOf(objects.find((o) => o.metadata.annotations?.["helm.sh/hook"] === "test")).spec.containers;
const one = {replicas: 1};

test("a cluster starts, passes helm test, and is drained before it gets smaller", {timeout: 300_000}, async () => {
    const values = {tls: {secret: "tls"}, joinToken: {secret: "join"}, distributor: one, querier: one, config: {http: {shutdown_delay: "0s"}}};
    const objects = await render({...values, ingester: {replicas: 4}});
    await startPods(objects);
    await runContainers(testOf(objects));

    const smaller = await renderUpgrade(values, 4);
    const {initContainers, containers} = podOf(smaller.find((o) => o.kind === "Job")).spec;
    await runContainers([...initContainers, ...containers]);
    const removed = pods.filter((pod) => pod.name.endsWith("-ingester-3"));
    assert.equal(removed.length, 1);
    await stopPods(removed);
    await runContainers(testOf(smaller));
    await stopPods(pods.filter((pod) => !removed.includes(pod)));
});

test("a single process starts and passes helm test", {timeout: 300_000}, async () => {
    const objects = await render({mode: "single"});
    await startPods(objects);
    await runContainers(testOf(objects));
    await stopPods(pods);
});
