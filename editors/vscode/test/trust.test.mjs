// In an untrusted workspace, the extension starts only the language server.

import assert from "node:assert/strict";
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire, Module } from "node:module";
import { tmpdir } from "node:os";
import path from "node:path";
import test from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { build } from "esbuild";

const require = createRequire(import.meta.url);

/** Replaces the parts of the VS Code API that this test does not need. Can be called, constructed, extended and read. */
const anything = new Proxy(class {}, {
  get: (target, name) => (name in target ? target[name] : name === "then" ? undefined : anything),
  apply: () => anything,
});

/** The parts of the VS Code API that the extension reads in this test. */
function editor(isTrusted, kitc, commands) {
  const settings = { get: (name, fallback) => (name === "path" ? kitc : fallback) };
  const overlay = (known) => Object.setPrototypeOf(known, anything);
  return overlay({
    commands: overlay({
      registerCommand: (name, run) => commands.set(name, run),
    }),
    window: overlay({
      activeTextEditor: undefined,
      createOutputChannel: () => ({ error() {} }),
      showInformationMessage: async () => undefined,
      showWarningMessage: async () => undefined,
    }),
    workspace: overlay({
      isTrusted,
      workspaceFolders: undefined,
      getConfiguration: () => settings,
      getWorkspaceFolder: () => undefined,
      openTextDocument: async (uri) => ({ uri, isUntitled: false, isDirty: false }),
    }),
  });
}

/** Runs all commands on a file and returns the first argument of each process that the extension starts. */
async function started(isTrusted) {
  const directory = mkdtempSync(path.join(tmpdir(), "kit-trust-"));
  const [kitc, log, bundle] = ["kitc", "log", "extension.cjs"].map((name) => path.join(directory, name));
  writeFileSync(kitc, `#!/bin/sh\necho "$1" >> ${log}\n`);
  chmodSync(kitc, 0o755);
  await build({
    entryPoints: [new URL("../src/extension.ts", import.meta.url).pathname],
    bundle: true,
    platform: "node",
    format: "cjs",
    external: ["vscode"],
    outfile: bundle,
    logLevel: "silent",
  });
  const commands = new Map();
  const load = Module._load;
  Module._load = (name, ...rest) => (name === "vscode" ? editor(isTrusted, kitc, commands) : load(name, ...rest));
  try {
    const extension = require(bundle);
    // The fake server never responds, so the client never gets ready.
    void extension.activate({ subscriptions: [] });
    await sleep(500);
    const file = { scheme: "file", fsPath: path.join(directory, "a.kit"), toString: () => "file:///a.kit" };
    for (const name of ["kit.check", "kit.plan"]) {
      void commands.get(name)(file);
    }
    await sleep(500);
  } finally {
    Module._load = load;
  }
  const all = new Set(readFileSync(log, "utf8").trim().split("\n"));
  rmSync(directory, { recursive: true });
  return all;
}

test("an untrusted workspace runs only the language server", async () => {
  assert.deepEqual(await started(false), new Set(["lsp"]));
});

test("a trusted workspace runs commands too", async () => {
  const all = await started(true);
  assert.ok(all.has("lsp") && all.has("--version"), [...all].join(" "));
});
