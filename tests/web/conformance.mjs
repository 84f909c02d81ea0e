// Checks that pages are valid and accessible, and fit both a desktop and a phone.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { require } from "./browser.mjs";
import { wait } from "./cluster.mjs";

const axe = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const { HtmlValidate } = require("html-validate");
const validator = new HtmlValidate({ extends: ["html-validate:standard"], rules: { "no-trailing-whitespace": "off" } });

/** The rules that depend on colors, on the layout, or on the table cells that a phone hides. */
const VISUAL_RULES = [
  "color-contrast", "link-in-text-block", "scrollable-region-focusable", "td-headers-attr", "th-has-data-cells",
];
const DESKTOP = { width: 1280, scheme: "light", sizes: ["100%", "200%"], rules: {} };
const PHONE = { width: 390, scheme: "dark", sizes: ["100%"], rules: { runOnly: VISUAL_RULES } };

/** Validates the raw response, because the browser would repair invalid markup. */
async function markupErrors(response) {
  const { results } = await validator.validateString(await response.text());
  return results.flatMap((it) => it.messages).map((it) => `html: ${it.ruleId}: ${it.message} ${it.selector ?? ""}`);
}

async function screenErrors(page, { width, scheme, sizes, rules }) {
  await page.setViewport({ width, height: 844 });
  await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: scheme }]);
  await wait("the new width", () => page.evaluate((width) => innerWidth === width, width));
  return page.evaluate(async (width, sizes, rules) => {
    const { violations } = await window.axe.run(document, { ...rules, resultTypes: ["violations"] });
    const errors = violations.map(({ id, nodes: [it] }) => `${width} axe: ${id}: ${it.html} ${it.failureSummary}`);
    const root = document.documentElement;
    for (const size of sizes) {
      root.style.fontSize = size;
      if (root.scrollWidth > width) errors.push(`is ${root.scrollWidth} wide on a screen of ${width}, text at ${size}`);
    }
    root.style.fontSize = "";
    return errors;
  }, width, sizes, rules);
}

export async function checkPages(page, addresses) {
  // A hidden page neither refreshes nor follows a log, which would change it while it is being measured.
  const hiding = await page.evaluateOnNewDocument(() => Object.defineProperty(document, "hidden", { value: true }));
  const wrong = [];
  try {
    for (const address of new Set(addresses)) {
      const errors = await markupErrors(await page.goto(address));
      await page.evaluate(axe);
      for (const screen of [DESKTOP, PHONE]) errors.push(...await screenErrors(page, screen));
      wrong.push(...errors.map((it) => `${address} ${it}`));
    }
  } finally {
    await page.removeScriptToEvaluateOnNewDocument(hiding.identifier);
    await page.emulateMediaFeatures([]);
  }
  assert.equal(wrong.length, 0, `\n${[...new Set(wrong)].join("\n")}`);
}
