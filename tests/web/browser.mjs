// Chromium, and the runner of stories. The argument selects stories by a part of their names, or a whole group.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { patience, wait } from "./cluster.mjs";

export const require = createRequire(join(resolve(process.env.AURORA_NODE_MODULES), "/"));
const puppeteer = require("puppeteer-core");

let only = process.argv[2] ?? "";
const failures = [];
let passed = 0;

const browser = await puppeteer.launch({
  executablePath: process.env.AURORA_CHROMIUM ?? "/usr/bin/chromium",
  args: ["--no-sandbox", "--disable-gpu"],
  acceptInsecureCerts: true,
  timeout: patience,
  protocolTimeout: 4 * patience,
});

// Puppeteer's own handler closes the browser, but leaves the stories and their daemons running.
process.on("SIGTERM", () => process.exit(143));

export const text = (page, selector = "main") => page.$eval(selector, (element) => element.innerText);
export const includes = (found, ...parts) => {
  for (const part of parts) assert.ok(found.includes(part), `no ${JSON.stringify(part)} in: ${found}`);
};

/** Reloads the page until `check` passes. Only the tables are current: hosts, problems, usage and output lag. */
export async function eventually(page, check) {
  let attempts = 0;
  let result;
  await wait("the page", async () => {
    if (attempts++ > 0) await page.reload();
    result = await check();
    return true;
  });
  return result;
}

/** Waits until an element contains all `parts`. */
export const shows = (page, selector, ...parts) =>
  eventually(page, async () => includes(await text(page, selector), ...parts));

/** Clicks within the page, because a refresh can move an element away from the pointer. */
export const follow = (page, element) => Promise.all([page.waitForNavigation(), element.evaluate((it) => it.click())]);

/** Follows the link or button with this text, in the table row that has `row` in it, if that is given. */
export async function click(page, name, row = "") {
  const find = (name, row) => {
    const scopes = row ? [...document.querySelectorAll("tr")].filter((tr) => tr.innerText.includes(row)) : [document];
    const links = scopes.flatMap((scope) => [...scope.querySelectorAll("a, button")]);
    const link = links.find((link) => link.innerText.trim() === name && link.checkVisibility());
    // A refresh may reuse the element for another link.
    link?.setAttribute("data-keep", "");
    return link;
  };
  await follow(page, await eventually(page, async () => {
    const element = (await page.evaluateHandle(find, name, row)).asElement();
    assert.ok(element, `nothing to click is called ${name} ${row}`);
    return element;
  }));
}

export async function story(name, walk, options = {}) {
  if (!name.includes(only)) return;
  // The browser caches credentials for all pages of a context.
  const downloadBehavior = options.downloads && { policy: "allow", downloadPath: options.downloads };
  const context = await browser.createBrowserContext({ downloadBehavior });
  const page = await context.newPage();
  page.setDefaultTimeout(patience);
  const surprises = [];
  page.on("pageerror", (error) => surprises.push(error.message));
  page.on("dialog", (dialog) => surprises.push(`a dialog: ${dialog.message()}`) && dialog.dismiss());
  try {
    await page.setViewport({ width: 1280, height: 900 });
    if (options.script === false) await page.setJavaScriptEnabled(false);
    if (options.login) await page.authenticate(options.login);
    if (options.start) await page.goto(options.start);
    await walk(page);
    assert.deepEqual(surprises, []);
    passed += 1;
    console.log(`ok ${name}`);
  } catch (error) {
    failures.push(name);
    console.log(`FAILED: ${name}: ${error.message}\n  at ${page.url()}`);
  } finally {
    await context.close();
  }
}

/** Runs groups of stories, each with its own cluster, and reports the result. */
export async function run(groups) {
  const selected = only in groups ? [only] : Object.keys(groups);
  if (only in groups) only = "";
  for (const name of selected) {
    try {
      await groups[name]();
    } catch (error) {
      failures.push(name);
      console.log(`FAILED: the cluster for ${name}: ${error.stack}`);
    }
  }
  await browser.close();
  // The details of an early failure may be cut from a report.
  if (failures.length > 0) console.log(`stories that failed: ${failures.join("; ")}`);
  console.log(`web: ${passed} passed, ${failures.length} failed`);
  process.exitCode = failures.length === 0 ? 0 : 1;
}
