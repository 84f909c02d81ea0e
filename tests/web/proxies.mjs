// Proxies between a browser and the schedulers: a forwarded port, and nginx with the packaged configuration.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { wait } from "./cluster.mjs";

/** Forwards a free port to `target`, like `ssh -L`. Returns its URL. */
export async function forwardPort(target) {
  const server = createServer((client) => pipeline(client, connect(target, "127.0.0.1"), client, () => {}));
  await new Promise((done) => server.listen(0, "127.0.0.1", done));
  server.unref();
  return `http://localhost:${server.address().port}`;
}

/** Starts nginx in front of three schedulers. Only the recipe's addresses and certificate are changed. */
export async function startNginx(cluster, schedulerPorts) {
  const [port] = await cluster.freePorts(1);
  const [certificate, key] = [cluster.path("nginx.pem"), cluster.path("nginx.key")];
  const made = spawnSync("openssl", [
    "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
    "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE",
    "-out", certificate, "-keyout", key,
  ], { encoding: "utf8" });
  assert.equal(made.status, 0, made.stderr);

  let recipe = readFileSync(new URL("../../packaging/nginx/aurora.conf", import.meta.url), "utf8");
  for (const [example, actual] of [
    ...["one", "two", "three"].map((name, index) => [`${name}.example.com:8081`, `127.0.0.1:${schedulerPorts[index]}`]),
    ["listen 443", `listen 127.0.0.1:${port}`],
    ["/etc/ssl/certs/ops.example.com.pem", certificate],
    ["/etc/ssl/private/ops.example.com.key", key],
  ]) {
    assert.ok(recipe.includes(example), example);
    recipe = recipe.replace(example, actual);
  }
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    .map((name) => `${name}_temp_path ${cluster.path(`nginx-${name}`)};`);
  writeFileSync(cluster.path("nginx.conf"), [
    `daemon off; master_process off; pid ${cluster.path("nginx.pid")}; error_log stderr;`,
    "events {}", "http {", "access_log off;", ...temporary, recipe, "}",
  ].join("\n"));
  await cluster.start("nginx", ["-c", cluster.path("nginx.conf")], "nginx");
  await wait("nginx to listen", () => new Promise((done) => {
    const socket = connect(port, "127.0.0.1", () => done(socket.destroy())).on("error", () => done(false));
  }));
  return { url: `https://localhost:${port}/aurora`, certificate };
}
