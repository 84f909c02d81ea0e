// The clusters of the stories. The Rust harness owns their processes, ports and files, through cluster.rs.
// `node cluster.mjs` keeps the one with failing jobs running for inspection.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

const here = dirname(fileURLToPath(import.meta.url));
const harness = resolve(here, process.env.AURORA_WEB_CLUSTER ?? "../../target/debug/examples/web-cluster");
/** Every timeout of the stories. It only ends a story that has failed, so it allows for an overloaded host. */
export const patience = 120_000;

/** Polls until `done` returns a truthy value without throwing, or fails with its last error. */
export async function wait(what, done) {
  const end = Date.now() + patience;
  for (let delay = 200; ; delay = Math.min(2 * delay, 2000)) {
    let reason = "";
    try {
      const found = await done();
      if (found) return found;
    } catch (error) {
      reason = `: ${error.message}`;
    }
    if (Date.now() > end) throw new Error(`timed out waiting for ${what}${reason}`);
    await new Promise((again) => setTimeout(again, delay));
  }
}

export class Cluster {
  // Detached, so that it survives Ctrl-C and cleans up.
  #harness = spawn(harness, { stdio: ["pipe", "pipe", "inherit"], detached: true });
  #exited = once(this.#harness, "exit");
  #responses = createInterface(this.#harness.stdout)[Symbol.asyncIterator]();
  #agentFlags = [];

  static async create() {
    const cluster = new Cluster();
    const { directory, program, http } = await cluster.#call("describe");
    return Object.assign(cluster, { directory, program, http, url: `http://localhost:${http}` });
  }

  async #call(...request) {
    this.#harness.stdin.write(`${JSON.stringify(request)}\n`);
    const { done, value } = await this.#responses.next();
    if (done) throw new Error(`the harness exited during: ${request.join(" ")}`);
    return JSON.parse(value);
  }

  freePorts(count) {
    return Promise.all(Array.from({ length: count }, () => this.#call("port")));
  }

  path(name) {
    return join(this.directory, name);
  }

  start(name, args, program) {
    return this.#call("program", name, program, ...args);
  }

  /** Kills a daemon. An agent's tasks keep running. */
  kill(name) {
    return this.#call("kill", name);
  }

  environment() {
    return { AURORA_CONFIG_ROOT: this.directory, AURORA_SCHEDULER_SOCKET: this.path("socket") };
  }

  client(...args) {
    const env = { ...process.env, ...this.environment() };
    const { status, stdout, stderr } = spawnSync(this.program, args, { env, encoding: "utf8", timeout: 2 * patience });
    if (status !== 0) throw new Error(`${args.join(" ")}: status ${status}\n${stdout}${stderr}`);
    return stdout;
  }

  /** Ends the output of a job that prints until the file `stop` exists. */
  silence(job) {
    return wait(`a command in ${job}`, () => {
      this.client("task", "exec", `local/${job}/0`, "--", "touch", "stop");
      return true;
    });
  }

  startScheduler(...more) {
    return this.startMember("scheduler", more);
  }

  startMember(name, more) {
    return this.#call(
      "scheduler", name, "-hostname=localhost", "-max_tasks_per_job=10000",
      // Every crash adds a row to some pages, so a fast loop makes a slow run slower still.
      "-initial_flapping_task_delay=1secs", "-max_flapping_task_delay=15secs",
      // A stalled agent must not count as lost.
      "-agent_timeout=30secs", "-unreachable_agent_grace=1hrs", ...more,
    );
  }

  /** Restarts the scheduler with authentication required for everything. */
  async askForLogins() {
    const rules = this.path("security.ini");
    writeFileSync(rules, [
      "[users]", "sally = apple, www", "jim = 123456, reader",
      "[roles]", "www = thrift.AuroraSchedulerManager:*:www-data", "reader = thrift.AuroraAdmin:setQuota", "",
    ].join("\n"), { mode: 0o600 });
    await this.kill("scheduler");
    await this.startScheduler("-http_authentication_mechanism=BASIC", `-shiro_ini_path=${rules}`, "-require_login_to_read=true");
    await wait("the scheduler to lead", () => this.get("/readyz"));
  }

  startAgent(name, port, cores) {
    return this.#call(
      "agent", name, `-hostname=${name}.localhost`, `-observer_port=${port}`,
      `-resources=cpus:${cores};mem:4096;disk:4096`, `-attributes=rack:${name}`, ...this.#agentFlags,
    );
  }

  async get(path) {
    const answer = await fetch(`${this.url}${path}`).catch(() => undefined);
    return answer?.ok ? answer : undefined;
  }

  /** Returns the number of tasks in each state. */
  async counts() {
    const answer = await this.get("/vars.json");
    return answer ? answer.json() : {};
  }

  /** Returns the number of a job's running tasks. */
  async running(jobName) {
    const body = JSON.stringify({ query: { jobName, statuses: ["RUNNING"] } });
    const request = { method: "POST", headers: { "content-type": "application/json" }, body };
    const response = await fetch(`${this.url}/apibeta/getTasksWithoutConfigs`, request);
    return (await response.json()).result.scheduleStatusResult.tasks.length;
  }

  async open() {
    [this.first, this.second, this.third] = await this.freePorts(3);
    await this.startScheduler();
    await this.startAgent("rack-1", this.first, 8);
    await this.startAgent("rack-2", this.second, 6);
    await this.startAgent("rack-3", this.third, 1);
    await wait("the machines", async () => {
      const offers = await (await this.get("/offers"))?.json();
      return offers?.length === 3;
    });
  }

  /** Starts three schedulers and an agent without an observer port. Returns the schedulers' HTTP ports. */
  async openEnsemble(...flags) {
    const ports = await this.freePorts(6);
    const [http, peers] = [ports.slice(0, 3), ports.slice(3)];
    const schedulers = peers.map((port) => `localhost:${port}`).join();
    this.#agentFlags = [`-scheduler=${schedulers}`];
    for (const index of http.keys()) {
      await this.startMember(`scheduler-${index}`, [
        `-http_port=${http[index]}`, `-peer_port=${peers[index]}`,
        `-native_log_peers=${schedulers}`, "-native_log_quorum_size=2",
        `-audit_log=${this.path(`audit-${index}`)}`, ...flags,
      ]);
    }
    await wait("a leader that all members know", async () => {
      const responses = await Promise.all(http.map((port) => fetch(`http://localhost:${port}/leaderhealth`)));
      this.leader = responses.findIndex((it) => it.ok);
      return responses.map((it) => it.status).sort().join() === "200,503,503";
    });
    this.url = `http://localhost:${http[this.leader]}`;
    await this.startAgent("worker", -1, 2);
    await wait("the agent", async () => (await (await this.get("/offers"))?.json())?.length === 1);
    return http;
  }

  /** Returns the number of times that a member of the ensemble has become the leader. */
  elections() {
    const logs = [0, 1, 2].map((index) => readFileSync(this.path(`scheduler-${index}.log`), "utf8"));
    return logs.join().match(/leading in term/g).length;
  }

  /** Creates the jobs and makes some of them fail. */
  async fill() {
    const jobs = join(here, "jobs.aurora");
    const changed = join(here, "changed.aurora");
    const www = ["web", "checkout", "payments", "search", "warehouse"].map((name) => `www-data/prod/${name}`);
    const devel = ["tiny", "x".repeat(150), "evil", "chatty", "colors"].map((name) => `www-data/devel/${name}`);
    for (const job of [...www, ...devel, "backup/prod/import"]) this.client("job", "create", `local/${job}`, jobs);
    for (const job of ["nightly", "verify"]) {
      this.client("cron", "schedule", `local/backup/prod/${job}`, jobs);
      this.client("cron", "start", `local/backup/prod/${job}`);
    }
    // A total would include the tasks that are about to exit.
    const steady = { web: 12, payments: 6, search: 5, chatty: 1, colors: 1 };
    for (const [name, count] of Object.entries(steady)) {
      await wait(`the tasks of ${name}`, async () => await this.running(name) === count);
    }
    for (const job of ["web", "payments", "search"]) {
      this.client("update", "start", "-m", "faster <b>search</b>", `local/www-data/prod/${job}`, changed);
    }
    await wait("the updates to end", async () => {
      const said = this.client("update", "list", "local/www-data", "--status=inactive");
      return said.includes("/payments") && said.includes("/search");
    });
  }

  /** Kills all daemons and tasks, and removes their files. */
  async close() {
    this.#harness.stdin.end();
    await this.#exited;
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const cluster = await Cluster.create();
  await cluster.open();
  console.log(cluster.url, cluster.directory);
  await cluster.fill();
  console.log("filled");
}
