// `aurora ui` on a protected scheduler, where an anonymous browser can change nothing.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { click, includes, shows, story, text } from "./browser.mjs";
import { Cluster, wait } from "./cluster.mjs";

const JOB = "www-data/prod/web";
const JOBS = `jobs = [Service(cluster='local', role='www-data', environment='prod', name='web',
  task=Task(processes=[Process(name='run', cmdline='echo started; exec sleep 86400')],
            resources=Resources(cpu=0.1, ram=32*MB, disk=32*MB)))]`;

export async function uiCommandStories() {
  const cluster = await Cluster.create();
  try {
    cluster.url = `http://127.0.0.1:${cluster.http}`;
    writeFileSync(cluster.path("web.aurora"), JOBS);
    await cluster.startScheduler("-protected_mode=true", "-public_reads=false", `-local_socket=${cluster.path("socket")}`);
    await cluster.startAgent("worker", -1, 1);
    await wait("the scheduler to lead", () => cluster.get("/readyz"));
    cluster.client("job", "create", "--wait-until=RUNNING", `local/${JOB}`, cluster.path("web.aurora"));

    await story("an anonymous browser gets a hint instead of buttons", async (page) => {
      includes(await text(page), "aurora ui");
      assert.equal((await page.$$("a[href*='?do='], #lines")).length, 0);
    }, { start: `${cluster.url}/scheduler/${JOB}` });

    const opened = cluster.path("opened");
    writeFileSync(cluster.path("browser"), `#!/bin/sh\necho "$1" > ${opened}\n`, { mode: 0o755 });
    writeFileSync(opened, "");
    const variables = Object.entries({ ...cluster.environment(), BROWSER: cluster.path("browser") });
    await cluster.start("ui", [...variables.map((it) => it.join("=")), cluster.program, "ui", `local/${JOB}`], "env");
    const url = await wait("the browser to start", () => readFileSync(opened, "utf8").trim());

    await story("aurora ui shows output, and its buttons work", async (page) => {
      assert.ok(!page.url().includes("token"), page.url());
      assert.equal(await page.evaluate(() => document.cookie), "");
      await shows(page, "#lines", "0 | started");
      await click(page, "output");
      await shows(page, "main", "started");
      await page.goBack();
      await click(page, "Kill");
      await click(page, "Kill");
      await wait("the kill", async () => (await cluster.counts()).task_store_KILLED === 1);
    }, { start: url });
  } finally {
    await cluster.close();
  }
}
