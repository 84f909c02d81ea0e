// User stories for the web UI, run in a real Chromium against an unhealthy cluster.
import assert from "node:assert/strict";
import { applicationStories } from "./application.mjs";
import { all, click, eventually, follow, includes, one, press, run, shows, story, text } from "./browser.mjs";
import { Cluster, wait } from "./cluster.mjs";
import { checkPages } from "./conformance.mjs";
import { onePortStories } from "./one_port.mjs";
import { changingStories, readingStories } from "./operations.mjs";
import { uiCommandStories } from "./ui_command.mjs";

let cluster;
const overviewStory = (name, walk, options) => story(name, walk, { ...options, start: `${cluster.url}/scheduler` });

async function stories() {
  await overviewStory("the overview lists problems first", async (page) => {
    await shows(page, "main", "www-data/prod/checkout is in a crash loop");
    await shows(page, "h1", "jobs are broken", "2 jobs are waiting for hosts");
    await shows(page, "#broken + .scroll", "www-data/prod/checkout", "instance 3",
      "Process 'run' failed with status 3.", "backup/prod/import");
  });

  await overviewStory("a failure links to its logs and its job", async (page) => {
    await click(page, "stderr", "prod/checkout");
    await shows(page, "main", "stderr of run", "FATAL: password authentication failed for user checkout");
    await click(page, "stdout");
    await shows(page, "main", "connecting to db-7:5432");
    await click(page, "3");
    assert.ok(page.url().startsWith(`${cluster.url}/scheduler/www-data/prod/checkout/3`), page.url());
    includes(await text(page), "Task history", "FAILED");
  });

  await overviewStory("a pending job shows the missing resources", async (page) => {
    await shows(page, "#waiting + .scroll", "64 cores requested", "no host has more than 7.99 cores");
  });

  await overviewStory("an update shows its progress and its diff", async (page) => {
    await shows(page, "main", "0 of 12 updated, 3 in progress, 9 remaining");
    await click(page, "www-data/prod/web", "deploying");
    includes(await text(page), "0 of 12 updated", "faster <b>search</b>", "Memory", "32 MB", "48 MB", "echo v2");
  });

  await overviewStory("an update shows why an instance failed", async (page) => {
    await click(page, "www-data/prod/search", "with failures");
    await shows(page, "main", "4 of 5 updated, 1 failed", "failed with status 64");
    await click(page, "output", "status 64");
    await shows(page, "main", "no such option: --fast");
  });

  await story("a job that was rolled back shows the error of the failed version", async (page) => {
    await page.goto(`${cluster.url}/scheduler/www-data/prod/payments`);
    // No current failure can be the source of the excerpt.
    await shows(page, ".lead", "healthy");
    includes(await text(page, "#causes"), "rolled back");
    await shows(page, "#error", "no such option: --fast");
  });

  await overviewStory("cron jobs show their recent runs", async (page) => {
    await click(page, "Cron jobs and their last runs");
    await shows(page, "main", "backup/prod/nightly", "FINISHED", "backup/prod/verify", "FAILED");
    await click(page, "FAILED", "backup/prod/verify");
    includes(await text(page), "took", "1 instance failed");
    await click(page, "output", "1 instance failed");
    await shows(page, "main", "checksum differs");
  });

  await overviewStory("hosts show their utilization", async (page) => {
    await click(page, "Hosts");
    // Which host is the fullest depends on the order in which tasks were placed.
    await eventually(page, async () => {
      const shares = await all(page, "tbody tr", (rows) => rows.map((row) =>
        Math.max(...[...row.querySelectorAll("rect:not(.empty)")].map((it) => it.width.baseVal.value))));
      assert.ok(shares.length === 3 && shares[0] > 0, String(shares));
      assert.deepEqual(shares, [...shares].sort((a, b) => b - a));
    });
    await click(page, "Host");
    await shows(page, "tbody tr", "rack-1.localhost");
  });

  await overviewStory("keyboard search navigates by name", async (page) => {
    await page.keyboard.press("/");
    await page.keyboard.type("checkout");
    await follow(page, () => page.keyboard.press("Enter"));
    assert.equal(page.url(), `${cluster.url}/scheduler/www-data/prod/checkout`);
  });

  await story("one of 10,000 instances is found", async (page) => {
    await page.goto(`${cluster.url}/scheduler/www-data/devel/tiny`);
    includes(await text(page, "p.lead"), "10,000 pending");
    await follow(page, () => one(page, "ul.grid a[aria-label^='instances 9900 ']", press));
    includes(await text(page, "#instances ~ .scroll"), "9999");
  });

  await overviewStory("pages work without JavaScript", async (page) => {
    await shows(page, "body", "www-data/prod/checkout", "reload every 5s");
    await click(page, "stderr", "prod/checkout");
    await shows(page, "main", "FATAL: password authentication failed");
    await page.goto(`${cluster.url}/jobs`);
    await page.type("#filter", "checkout");
    await click(page, "Filter");
    assert.equal((await page.$$("tbody tr")).length, 1);
  }, { script: false });

  await story("pages refresh without disturbing the reader", async (page) => {
    await page.goto(`${cluster.url}/scheduler/www-data/prod/checkout`);
    const count = async () => Number(/log entry (\d+)/.exec(await text(page, "footer"))[1]);
    await page.evaluate(() => {
      document.querySelector("#configuration ~ .card details").open = true;
      // Stands for a section that the refresh removes.
      document.querySelector("#configuration").before(document.createElement("hr"));
      getSelection().selectAllChildren(document.querySelector("h1"));
      // Further down, the browser would scroll to compensate for content that changes above.
      scrollTo(0, 20);
    });
    const before = await count();
    await wait("a newer page", async () => await count() > before);
    const kept = await page.evaluate(() => [
      document.querySelector("#configuration ~ .card details").open, String(getSelection()).includes("checkout"), scrollY,
    ]);
    assert.deepEqual(kept, [true, true, 20]);
  });

  await story("a log is followed through its rotation, and no line is missing", async (page) => {
    const job = `${cluster.url}/scheduler/www-data/devel/chatty`;
    await page.goto(job);
    await click(page, "output");
    const lines = async () => (await one(page, "#tail", (log) => log.textContent)).match(/line \d+ of/g) ?? [];
    const numbers = async () => (await lines()).map((line) => Number(line.split(" ")[1]));
    await eventually(page, async () => assert.ok((await numbers()).length > 0));
    const [first] = await numbers();
    const selected = await one(page, "#tail", ({ firstChild }) => {
      getSelection().setBaseAndExtent(firstChild, 0, firstChild, 6);
      return String(getSelection());
    });
    assert.notEqual(selected, "");
    // A file holds about 250 lines.
    for (const count of [200, 400, 600]) {
      await wait("the log to grow", async () => (await numbers()).at(-1) > first + count);
    }
    const seen = await numbers();
    assert.deepEqual(seen, seen.map((_, index) => first + index));
    assert.equal(await page.evaluate(() => String(getSelection())), selected);
    await cluster.silence("www-data/devel/chatty");
  });

  await story("hostile strings are escaped and keep the layout", async (page) => {
    await page.setViewport({ width: 390, height: 844 });
    for (const path of ["/scheduler/www-data/devel/evil", "/jobs", `/scheduler/www-data/devel/${"x".repeat(150)}`]) {
      await page.goto(cluster.url + path);
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(width <= 390, `${path} is ${width} wide`);
    }
    await page.goto(`${cluster.url}/scheduler/www-data/devel/evil`);
    await one(page, "#configuration ~ .card details", (details) => { details.open = true; });
    includes(await text(page), "<script>alert(1)</script>", "w".repeat(1000));
  });

  await story("an instance is restarted after a confirmation", async (page) => {
    await page.goto(`${cluster.url}/scheduler/www-data/prod/payments/5`);
    await click(page, "Restart");
    includes(await text(page), "Instance 5 of www-data/prod/payments will be killed and restarted.");
    await click(page, "Restart");
    assert.equal(page.url(), `${cluster.url}/scheduler/www-data/prod/payments/5`);
    await wait("another task", async () => /RUNNING[^]*KILLED/.test(await text(page)));
  });

  await overviewStory("an update is paused and resumed", async (page) => {
    await click(page, "www-data/prod/web", "deploying");
    await click(page, "Pause");
    await click(page, "Pause");
    includes(await text(page, "h1"), "paused");
    await click(page, "Resume");
    await click(page, "Cancel");
    includes(await text(page, "h1"), "paused");
    await click(page, "Resume");
    await click(page, "Resume");
    includes(await text(page, "h1"), "deploying");
  });

  await story("a rejected action shows the reason", async (page) => {
    await page.goto(`${cluster.url}/scheduler/www-data/prod/web/0`);
    await click(page, "Kill");
    await click(page, "Kill");
    includes(await text(page), "Action failed", "updating");
  });

  await overviewStory("all pages pass axe and html-validate at every width and in both color schemes", async (page) => {
    await checkPages(page, await addresses(page));
  });
}

/** Every kind of page. */
async function addresses(page) {
  await shows(page, "#broken + .scroll", "prod/checkout");
  const updates = await all(page, "a[href*='/update/']", (links) => [...new Set(links.map((link) => link.href))]);
  const firstLog = () => eventually(page, () => one(page, "a[href*='/logs/']", (link) => link.href));
  const output = await firstLog();
  await page.goto(`${cluster.url}/scheduler/www-data/devel/colors`);
  const colors = await firstLog();
  const task = output.replace("/logs/", "/task/");
  const own = [
    "/scheduler", "/jobs", "/jobs?state=broken&sort=name",
    "/scheduler/www-data/prod/checkout?do=scale", "/search?q=prod", "/search?q=%3Cnothing%3E", "/updates",
    "/agents", "/agents/rack-1.localhost", "/scheduler/www-data", "/scheduler/www-data/prod",
    "/scheduler/www-data/prod/checkout", "/scheduler/www-data/prod/checkout/3", "/scheduler/www-data/devel/tiny",
    "/scheduler/www-data/devel/evil", "/scheduler/backup/prod/verify", "/scheduler/nobody", "/logconfig",
    "/schedulers", "/agents/rack-1.localhost?do=drain", "/scheduler/www-data/prod/search",
    "/scheduler/www-data/prod/search?do=revert&version=1",
    "/scheduler/www-data/prod/checkout?do=kill", "/graphview", "/graphview?query=task_store_RUNNING", "/utilization", "/apihelp/index.html", "/apiclient/api.html",
  ].map((path) => cluster.url + path);
  const relayed = [output, colors, task, task.replace("/task/", "/browse/"), `${task}-unknown`];
  const [, host, id] = /agents\/(.*)\/task\/(.*)/.exec(task);
  const port = { "rack-1.localhost": cluster.first, "rack-2.localhost": cluster.second }[host] ?? cluster.third;
  const observer = ["/", `/logs/${id}`].map((path) => `http://${host}:${port}${path}`);
  return [...own, ...updates, ...relayed, ...observer];
}

/** Loss of hosts and schedulers. It runs last, because it breaks the cluster. */
async function losses() {
  await overviewStory("a lost host is shown as lost", async (page) => {
    await cluster.kill("rack-2");
    await wait("the loss to be seen", async () => (await text(page)).includes("DISCONNECTED"));
    await shows(page, "h1", "out of service");
    await click(page, "rack-2.localhost", "DISCONNECTED");
    await shows(page, "main", "HOST DISCONNECTED", "host is disconnected");
    assert.equal((await page.$$("a[href*='rack-2.localhost/logs/']")).length, 0);
  });

  await overviewStory("a stale page shows a warning and recovers", async (page) => {
    await cluster.kill("scheduler");
    await page.waitForSelector("#stale:not([hidden])");
    includes(await text(page, "#stale"), "Connection lost. This page was last updated at");
    await cluster.startScheduler();
    await page.waitForSelector("#stale[hidden]");
  });
}

/** The same pages with authentication required. */
async function logins() {
  await cluster.askForLogins();
  const job = `${cluster.url}/scheduler/www-data/prod/checkout`;

  await story("an anonymous user is challenged and sees nothing", async () => {
    const answer = await fetch(job);
    assert.equal(answer.status, 401);
    assert.match(answer.headers.get("www-authenticate"), /^Basic realm=/);
    assert.equal(await answer.text(), "authentication failed: credentials are missing or invalid\n");
  });

  await story("a reader is offered no buttons, and is rejected before the confirmation", async (page) => {
    await page.goto(job);
    includes(await text(page), "User jim does not have permission to change this job.");
    assert.equal((await page.$$("pre.stderr, #lines, #versions")).length, 0);
    assert.equal((await page.$$("a[href*='?do=']")).length, 0);
    await page.goto(`${job}?do=restart`);
    includes(await text(page), "Action failed", "jim", "restartShards");
    await page.goto(`${cluster.url}/agents/rack-1.localhost`);
    await shows(page, "main", "User jim does not have permission to drain or activate this host.");
    await page.goto(`${cluster.url}/agents/rack-1.localhost?do=drain`);
    includes(await text(page), "Action failed", "slaDrainHosts");
  }, { login: { username: "jim", password: "123456" } });

  await story("an authenticated user restarts a job from its page", async (page) => {
    await page.goto(`${job}/1`);
    await click(page, "Restart");
    await click(page, "Restart");
    // Its host may be the one that was lost.
    await wait("the restart", async () => /RESTARTING|KILLED/.test(await text(page)));
    await page.goto(job);
    await shows(page, "main", "sally");
  }, { login: { username: "sally", password: "apple" } });
}

async function troubleStories() {
  cluster = await Cluster.create();
  try {
    await cluster.open();
    await cluster.fill();
    await readingStories(cluster);
    await stories();
    await changingStories(cluster);
    await losses();
    await logins();
  } finally {
    await cluster.close();
  }
}

await run({
  trouble: troubleStories, application: applicationStories, "one port": onePortStories, "ui command": uiCommandStories,
});
