// Checks that pages are valid and accessible, and fit both a desktop and a phone.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { require } from "./browser.mjs";

const axe = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const { HtmlValidate } = require("html-validate");

export async function checkPages(page, addresses) {
  const validator = new HtmlValidate({ extends: ["html-validate:standard"], rules: { "no-trailing-whitespace": "off" } });
  const wrong = [];
  for (const address of addresses) {
    for (const [width, scheme, sizes] of [[1280, "light", ["100%", "200%"]], [390, "dark", ["100%"]]]) {
      await page.setViewport({ width, height: 844 });
      await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: scheme }]);
      const response = await page.goto(address);
      // A refresh would change the page while it is being measured.
      await page.evaluate(() => document.querySelector("#pause")?.click());
      if (scheme === "light") {
        // Validate the raw response, because the browser would repair invalid markup.
        const report = await validator.validateString(await response.text());
        for (const { messages } of report.results) {
          wrong.push(...messages.map((it) => `${address} html: ${it.ruleId}: ${it.message} ${it.selector ?? ""}`));
        }
      }
      await page.evaluate(axe);
      const found = await page.evaluate(() => window.axe.run(document, { resultTypes: ["violations"] }));
      wrong.push(...found.violations.map((it) => `${address} ${width} axe: ${it.id}: ${it.nodes[0].html} ${it.nodes[0].failureSummary}`));
      for (const size of sizes) {
        const wide = await page.evaluate((size) => {
          document.documentElement.style.fontSize = size;
          return document.documentElement.scrollWidth;
        }, size);
        if (wide > width) wrong.push(`${address} is ${wide} wide on a screen of ${width}, text at ${size}`);
      }
    }
  }
  assert.equal(wrong.length, 0, `\n${[...new Set(wrong)].join("\n")}`);
}
