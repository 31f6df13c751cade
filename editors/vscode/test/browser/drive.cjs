// Tests the extension in a browser.

const assert = require("node:assert/strict");
const { readFileSync, writeFileSync } = require("node:fs");
const { chromium } = require("playwright-core");

const [address, folder, settings, pictures] = process.argv.slice(2);
const file = `${folder}/swarm-aws.kit`;

/** Generous limit, reached only if something fails. */
const PATIENCE_MS = 180_000;

async function main() {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });
  try {
    const page = await browser.newPage({ viewport: { width: 1280, height: 1240 } });
    page.setDefaultTimeout(PATIENCE_MS);
    const payload = JSON.stringify([["openFile", `vscode-remote://${new URL(address).host}${file}`]]);
    for (const [name, theme] of [["dark", "Default Dark Modern"], ["light", "Default Light Modern"]]) {
      const chosen = { ...JSON.parse(readFileSync(settings, "utf8")), "workbench.colorTheme": theme };
      writeFileSync(settings, JSON.stringify(chosen));
      await page.goto(`${address}/?folder=${folder}&payload=${encodeURIComponent(payload)}`);
      await page.locator(".view-line", { hasText: "use std/aws" }).waitFor();
      await command(page, "View: Close Primary Side Bar");
      await page.screenshot({ path: `${pictures}/${name}.png` });
    }
    console.log("ok: example in dark and light theme");

    // Diagnostics appear and disappear while typing, also after a restart of the server.
    await command(page, "Kit: Restart the Language Server");
    await goTo(page, "24");
    await page.keyboard.press("End");
    await page.keyboard.type("x");
    await page.locator(".squiggly-error").first().waitFor();
    await page.keyboard.press("Backspace");
    await page.locator(".squiggly-error").first().waitFor({ state: "detached" });
    console.log("ok: diagnostics follow the text");

    // Rename a parameter in the cluster file and in the parameter file.
    await goTo(page, "13:8");
    await page.keyboard.press("F2");
    await page.locator(".rename-box input").fill("key_pair");
    await page.keyboard.press("Enter");
    await page.locator(".view-line", { hasText: "key_pair" }).nth(1).waitFor();
    await command(page, "File: Save All");
    await until(() => readFileSync(`${folder}/parameters.kit`, "utf8").includes("key_pair"), "the other file is saved");
    assert.match(readFileSync(file, "utf8"), /param key_pair: string/);
    console.log("ok: parameter renamed in both files");
    assert.deepEqual(await page.locator(".notification-list-item", { hasText: "Source: Kit" }).allInnerTexts(), []);
  } catch (error) {
    await browser.contexts()[0]?.pages()[0]?.screenshot({ path: `${pictures}/failed.png` });
    throw error;
  } finally {
    await browser.close();
  }
}

/** Runs a command from the command palette. */
async function command(page, name) {
  await page.keyboard.press("F1");
  await page.locator(".quick-input-widget input").fill(`>${name}`);
  await page.locator(".quick-input-list .monaco-list-row", { hasText: name }).first().waitFor();
  await page.keyboard.press("Enter");
}

async function goTo(page, place) {
  await page.keyboard.press("Control+g");
  await page.locator(".quick-input-widget input").fill(`:${place}`);
  await page.keyboard.press("Enter");
  await page.locator(".quick-input-widget").waitFor({ state: "hidden" });
}

async function until(holds, what) {
  for (const end = Date.now() + PATIENCE_MS; !holds(); ) {
    assert.ok(Date.now() < end, `timeout: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
