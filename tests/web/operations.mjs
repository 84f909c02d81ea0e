// Stories of usage graphs, terminal colors, job versions, draining and the schedulers page.
import assert from "node:assert/strict";
import { all, click, eventually, includes, one, press, shows, story, text } from "./browser.mjs";
import { wait } from "./cluster.mjs";

/** Stories that only read. */
export async function readingStories(cluster) {
  const job = (name) => `${cluster.url}/scheduler/${name}`;

  await story("jobs and hosts graph their usage against the reservation", async (page) => {
    for (const address of [job("www-data/prod/checkout"), `${cluster.url}/agents/rack-1.localhost`]) {
      await page.goto(address);
      await eventually(page, async () => {
        assert.match(await text(page), /[1-9][\d.]* [KM]B of [\d.]+ [MG]B reserved/);
        // Other stories start tasks, so a host may have exactly one core reserved.
        assert.match(await text(page, "#graphs"), /CPU[^]* cores? reserved[^]*peak/);
        const heights = await all(page, "svg.graph .used", (paths) => paths.map((it) => it.getBBox().height));
        assert.ok(heights.length === 2 && heights[1] > 0, String(heights));
      });
    }
  });

  await story("the last stderr lines are beside a failure", async (page) => {
    for (const [path, line] of [
      ["www-data/prod/checkout", "FATAL: password authentication failed"],
      ["backup/prod/import/0", "line 7: <b>not a number</b>"],
      ["backup/prod/verify", "checksum differs"],
    ]) {
      await page.goto(job(path));
      await shows(page, "pre.stderr", line);
    }
    await page.goto(`${cluster.url}/scheduler`);
    await shows(page, "main", "FATAL: password authentication failed");
  });

  await story("logs show colors, and other escapes and markup are inert", async (page) => {
    await page.goto(job("www-data/devel/colors"));
    await click(page, "output");
    await shows(page, "#tail", "link");
    const count = () => all(page, "#tail .ansi-fg1", (spans) => spans.length);
    const initial = await count();
    await wait("followed lines", async () => await count() > initial + 2);
    const found = await one(page, "#tail", (log) => ({
      tags: [...new Set([...log.querySelectorAll("*")].map((it) => it.tagName))],
      red: [...log.querySelectorAll(".ansi-fg1")].map((it) => it.textContent).join("").replace(/ERR(OR)?/g, ""),
      isColored: getComputedStyle(log.querySelector(".ansi-fg1")).color !== getComputedStyle(log).color,
      lines: [...new Set(log.textContent.split("\n").slice(0, -1))],
    }));
    const lines = ["ERROR ok <img src=x onerror=alert(1)> link"];
    assert.deepEqual(found, { tags: ["SPAN"], red: "", isColored: true, lines });
    await page.type("#word", "error ok");
    await page.keyboard.press("Enter");
    assert.equal(await page.evaluate(() => String(getSelection())), "ERROR ok");
    // axe checks the contrast of every line later.
    await cluster.silence("www-data/devel/colors");
  });

  await story("job names stay on one line at 1280 px", async (page) => {
    for (const path of ["/scheduler", "/jobs", "/updates", "/agents/rack-1.localhost"]) {
      await page.goto(cluster.url + path);
      const wrapped = await all(page, "tbody a[href^='/scheduler/']", (links) => links.filter((link) => {
        const range = document.createRange();
        range.selectNodeContents(link);
        const tops = new Set([...range.getClientRects()].map((it) => it.top));
        return /^\S+\/\S+$/.test(link.textContent) && link.textContent.length < 45 && tops.size > 1;
      }).map((link) => link.textContent));
      assert.deepEqual(wrapped, [], path);
    }
  });

  await story("the scheduled filter includes failing cron jobs", async (page) => {
    await page.goto(`${cluster.url}/jobs`);
    await click(page, "scheduled 2");
    includes(await text(page, "tbody"), "backup/prod/nightly", "backup/prod/verify");
  });

  await story("the instance grid has a legend, and the footer pauses only the refresh", async (page) => {
    await page.goto(job("www-data/prod/checkout"));
    await shows(page, ".legend", "failing", "running");
    assert.equal(await text(page, "#pause"), "Pause auto-refresh");
  });

  await story("the schedulers page lists the members", async (page) => {
    await page.goto(`${cluster.url}/scheduler`);
    await click(page, "Schedulers");
    await shows(page, "main", "One scheduler, without failover", "leader", "UP");
  });
}

/** Stories that change the cluster. */
export async function changingStories(cluster) {
  await story("a job is reverted to an earlier version", async (page) => {
    await page.goto(`${cluster.url}/scheduler/www-data/prod/search`);
    includes(await text(page, "#versions + .scroll"), "2 current", "Memory");
    await click(page, "Revert");
    includes(await text(page), "reverted to the configuration of version 1", "48 MB", "32 MB");
    await click(page, "Revert");
    includes(await text(page, "#versions + .scroll"), "3 current", "Revert to version 1");
  });

  await story("a job is scaled, stopped and started", async (page) => {
    const reach = (state) => shows(page, ".lead", state);
    await page.goto(`${cluster.url}/scheduler/www-data/devel/colors`);
    await click(page, "Scale");
    assert.equal(await one(page, "#count", (input) => input.value), "1");
    await one(page, "#count", (input) => { input.value = "1e0"; });
    await click(page, "Scale");
    includes(await text(page), "Enter the number of instances in digits");
    await click(page, "Back");
    await click(page, "Scale");
    await one(page, "#count", (input) => { input.value = "2"; });
    // Resuming refreshes the page at once.
    await one(page, "body", (body) => body.append(Object.assign(document.createElement("i"), { id: "removed" })));
    await one(page, "#pause", press);
    await one(page, "#pause", press);
    await wait("the refresh", async () => !(await page.$("#removed")));
    assert.equal(await one(page, "#count", (input) => input.value), "2");
    await click(page, "Scale");
    await reach("healthy 2 of 2 running");
    await click(page, "Stop");
    includes(await text(page), "Its versions and data are kept");
    await click(page, "Stop");
    await reach("stopped This job has no active tasks");
    await click(page, "Start");
    await click(page, "Start");
    await reach("healthy 2 of 2 running");
  });

  await story("a host is drained and activated", async (page) => {
    await page.goto(`${cluster.url}/agents/rack-3.localhost`);
    await click(page, "Drain");
    includes(await text(page), "rack-3.localhost will stop accepting tasks", "within its SLA policy");
    await click(page, "Drain");
    assert.match(await text(page, "h1 + p"), /DRAINING|DRAINED/);
    await click(page, "Activate");
    await click(page, "Activate");
    assert.equal(await text(page, ".actions"), "Drain");
    assert.doesNotMatch(await text(page, "h1 + p"), /DRAINING|DRAINED/);
  });
}
