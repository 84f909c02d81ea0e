// The whole UI through one port of an ensemble: a forwarded port of a follower, then nginx with TLS and a sub-path.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { copyFileSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { click, eventually, follow, includes, one, press, shows, story, text } from "./browser.mjs";
import { Cluster, wait } from "./cluster.mjs";
import { forwardPort, startNginx } from "./proxies.mjs";

const JOB = "www-data/prod/shop";
/** Larger than a relayed chunk, an API request, and nginx's default limit for uploads. */
const LARGE = randomBytes(9 << 20);

/** A story that starts at the job's page and fails if the browser requests anything outside `base`. */
function confinedStory(name, base, walk, options = {}) {
  return story(name, async (page) => {
    const urls = [];
    page.on("request", (it) => urls.push(it.url()));
    await page.goto(`${base}/scheduler/${JOB}`);
    await shows(page, "h1", "shop");
    await walk(page);
    // Chromium loads the icon of a date field from a data: URL.
    assert.deepEqual(urls.filter((url) => !url.startsWith(`${base}/`) && !url.startsWith("data:")), []);
  }, options);
}

async function taskStories(cluster, via, base) {
  await confinedStory(`${via}: the log follows new output`, base, async (page) => {
    await click(page, "output");
    await shows(page, "#tail", "tick");
    const lastTick = async () => Number(/(\d+)\s*$/.exec(await text(page, "#tail"))?.[1] ?? 0);
    const first = await lastTick();
    await wait("more output", async () => await lastTick() > first + 5);
    await click(page, "task");
    await click(page, "run");
    await shows(page, "main", "sleep 0.5", "RUNNING");
  });

  await confinedStory(`${via}: sandbox files are shown as text and downloaded`, base, async (page) => {
    await click(page, "files");
    for (const [name, content] of [["large.bin", LARGE], ["page.html", Buffer.from("<script>alert(1)</script>\n")]]) {
      await eventually(page, () => one(page, `a[aria-label='download ${name}']`, press));
      const file = cluster.path(`downloads/${name}`);
      await wait(`the download of ${name}`, () => existsSync(file) && readFileSync(file).equals(content));
      rmSync(file);
    }
    await click(page, "page.html");
    await shows(page, "#tail", "<script>alert(1)</script>");
    await page.goBack();
    await click(page, "odd #1?/");
    await click(page, "100% \\a+b.txt");
    await shows(page, "#tail", "odd content");
  }, { downloads: cluster.path("downloads") });

  await confinedStory(`${via}: a finished task has its output`, base, async (page) => {
    await page.type("#search", "report");
    await follow(page, () => page.keyboard.press("Enter"));
    await click(page, "output");
    await shows(page, "main", "report done");
  });
}

/** Runs in the browser. Returns the status and final URL of a resource, and the URLs that it refers to. */
async function fetchLinks(url) {
  const response = await fetch(url);
  const result = { status: response.status, asksForRetry: response.headers.has("retry-after"), target: response.url };
  if (!response.ok || !response.headers.get("content-type").startsWith("text/html")) {
    await response.body.cancel();
    return { ...result, links: [] };
  }
  const found = new DOMParser().parseFromString(await response.text(), "text/html");
  const values = (name) => [...found.querySelectorAll(`[${name}]`)].map((it) => it.getAttribute(name));
  return { ...result, links: ["href", "src", "action"].flatMap(values) };
}

/** An overloaded ensemble may lose its leader. Nothing else excuses a failure, and only with status 503. */
async function fetchAcrossFailover(page, url, hasFailedOver) {
  let needsFailover = false;
  const result = await wait(`a status other than 503 from ${url}`, async () => {
    const it = await page.evaluate(fetchLinks, url).catch((error) => ({ status: error.message }));
    // A follower that cannot reach the leader asks for a retry, even if no election follows.
    needsFailover ||= it.status === 503 && !it.asksForRetry;
    return it.status !== 503 && it;
  });
  assert.equal(result.status, 200, `${url}: ${result.status}`);
  if (needsFailover) await wait(`an election that explains the status 503 from ${url}`, hasFailedOver);
  return result;
}

/** Fetches everything that the pages refer to, and returns the URLs. Fails if one is broken or outside `base`. */
async function crawl(page, base, hasFailedOver) {
  const [urls, shapes] = [new Set([`${base}/`]), new Set()];
  for (const url of urls) {
    assert.ok(url.startsWith(`${base}/`), url);
    const { target, links } = await fetchAcrossFailover(page, url, hasFailedOver);
    assert.ok(target.startsWith(`${base}/`), `${url} redirects to ${target}`);
    for (const link of links.map((it) => new URL(it, target))) {
      link.hash = "";
      // Filters and graphs have endless values, so one URL per path and first parameter is enough.
      const shape = `${link.origin}${link.pathname}?${link.searchParams.keys().next().value}`;
      if (!shapes.has(shape)) urls.add(link.href);
      shapes.add(shape);
    }
  }
  return [...urls];
}

async function nginxStories(cluster, { url: base, certificate }) {
  await story("nginx: the client reads logs and runs commands", async () => {
    await wait("the output", () => cluster.client("task", "logs", `local/${JOB}/0`).includes("tick 1"));
    const count = () => cluster.client("task", "exec", `local/${JOB}/0`, "--", "wc", "-c", "large.bin");
    includes(await wait("the command", count), String(LARGE.length));
  });

  // Counted early, because the next stories show that the agent has followed every earlier election.
  const elections = cluster.elections();
  await taskStories(cluster, "nginx", base);

  await confinedStory("nginx: no link is broken", base, async (page) => {
    const urls = await crawl(page, base, () => cluster.elections() > elections);
    includes(urls.join(" "), "/download/", "/process/", "/update/", "/assets/tail", "/graphview?", "/apiclient/");
  });

  await confinedStory("nginx: a button restarts an instance", base, async (page) => {
    await page.goto(`${base}/scheduler/${JOB}/0`);
    await click(page, "Restart");
    await click(page, "Restart");
    assert.equal(page.url(), `${base}/scheduler/${JOB}/0`);
    await wait("the page to show the new task", async () => /RUNNING[^]*KILLED/.test(await text(page)));
  });

  await story("nginx: the origin check and the audit log see the real client", async () => {
    const post = (origin) => new Promise((done, fail) => {
      const headers = { origin, "x-forwarded-for": "192.0.2.1", "content-type": "application/json" };
      const options = { method: "POST", ca: readFileSync(certificate), family: 4, localAddress: "127.0.0.2", headers };
      request(`${base}/api`, options, (it) => done(it.resume().statusCode)).on("error", fail).end("[]");
    });
    const { origin } = new URL(base);
    // Three requests reach the leader and both followers.
    for (let count = 0; count < 3; count += 1) assert.notEqual(await post(origin), 403);
    for (let count = 0; count < 3; count += 1) assert.equal(await post(origin.replace("https", "http")), 403);
    const audit = () => [0, 1, 2].map((index) => readFileSync(cluster.path(`audit-${index}`), "utf8")).join("\n");
    await wait("the audit log", () => audit().includes("checkOrigin"));
    for (const line of audit().split("\n").filter((it) => it.includes("checkOrigin"))) includes(line, '"127.0.0.2"');
  });

  await confinedStory("nginx: a log survives the restart of its agent", base, async (page) => {
    await click(page, "output");
    await shows(page, "#tail", "tick");
    await cluster.kill("worker");
    await page.waitForSelector("#stale:not([hidden])");
    const before = await text(page, "#tail");
    const fetchPage = () => page.evaluate(async () => (await fetch(location.href)).text());
    await wait("the error page", async () => (await fetchPage()).includes("Agent unreachable"));
    await cluster.startAgent("worker", -1, 2);
    await wait("more output", async () => (await text(page, "#tail")).length > before.length);
  });
}

export async function onePortStories() {
  const cluster = await Cluster.create();
  try {
    const ports = await cluster.openEnsemble("-trusted_proxies=127.0.0.1", "-forward_api_requests=true");
    const nginx = await startNginx(cluster, ports);
    const clusters = [{ name: "local", scheduler_uri: nginx.url, ca_file: nginx.certificate }];
    writeFileSync(cluster.path("clusters.json"), JSON.stringify(clusters));
    writeFileSync(cluster.path("large.bin"), LARGE);
    const jobs = cluster.path("jobs.aurora");
    copyFileSync(new URL("one_port.aurora", import.meta.url), jobs);
    cluster.client("job", "create", "--wait-until=FINISHED", "local/www-data/prod/report", jobs);
    cluster.client("update", "start", "--wait", `local/${JOB}`, jobs);

    await taskStories(cluster, "forwarded port", await forwardPort(ports[(cluster.leader + 1) % 3]));
    await nginxStories(cluster, nginx);
  } finally {
    await cluster.close();
  }
}
