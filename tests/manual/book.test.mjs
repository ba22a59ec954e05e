// Opens the built book in Chromium. `./test full book` builds it first.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";

import { TIMEOUT_MS, launchBrowser } from "../../crates/posthaste-ui/e2e/support.mjs";

const BOOK = pathToFileURL(`${process.env.POSTHASTE_TEST_BOOK ?? "target/book"}/`);

let browser;
before(async () => (browser = await launchBrowser()));
after(() => browser.close());

async function open(path) {
  const page = await browser.newPage({ offline: true });
  page.setDefaultTimeout(TIMEOUT_MS);
  await page.goto(new URL(path, BOOK).href);
  return page;
}

for (const [query, expected] of [
  ["settle_batch", "reference/settings.html"],
  ["POSTHASTE_WINDOW_BYTES", "reference/settings.html"],
  ["--skip-duplicates", "reference/commands.html"],
  ["posthaste_lag_seconds", "reference/metrics.html"],
  ["PosthasteNoRelay", "runbook.html"],
]) {
  test(`the search finds ${query}`, async () => {
    const page = await open(`index.html?search=${query}`);
    await page.locator("#mdbook-searchresults-header", { hasText: query }).waitFor();

    const links = await page.locator("#mdbook-searchresults a").evaluateAll((all) => all.map((link) => link.href));
    assert.ok(links.slice(0, 5).some((link) => link.includes(expected)), links.join("\n"));
  });
}

for (const name of ["lifecycle", "architecture"]) {
  test(`the diagram of ${name}.md is shown, and has the labels of its source`, async () => {
    const page = await open(`${name}.html`);
    assert.ok(await page.locator("main img").first().evaluate((image) => image.naturalWidth > 0));

    const source = readFileSync(new URL(`images/${name}.dot`, BOOK), "utf8");
    const labels = [...source.matchAll(/label="(.*?)"/g)].flatMap(([, label]) => label.split(/\\[ln]/));
    const drawn = readFileSync(new URL(`images/${name}.svg`, BOOK), "utf8");
    assert.ok(labels.length > 0);
    assert.deepEqual(labels.filter((label) => !drawn.includes(`${label.trim()}</text>`)), []);
  });
}

test("a link to a file outside the manual shows that file", async () => {
  const page = await open("reference/alerts.html");
  await page.locator("main").getByRole("link", { name: "alerts.yaml" }).click();
  await page.waitForURL(/listings/);

  const file = readFileSync(new URL("../../ops/prometheus/alerts.yaml", import.meta.url), "utf8");
  assert.equal(await page.locator("main pre code").textContent(), file);
});
