// Starts and stops the language server, `kitc lsp`.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { setImmediate } from "node:timers/promises";
import * as vscode from "vscode";
import { LanguageClient, type LanguageClientOptions, type ServerOptions } from "vscode-languageclient/node";
import { directory, program, settings } from "./kitc";

let client: LanguageClient | undefined;

/** The running start or stop operation. Operations run one after the other, because a starting client cannot be stopped. */
let last: Promise<void> = Promise.resolve();

/** Restarts the language server, or only stops it if it is disabled in the settings. */
export function startServer(output: vscode.LogOutputChannel): Promise<void> {
  return after(async () => {
    await stop();
    await start(output);
  });
}

/** Stops the language server. */
export function stopServer(): Promise<void> {
  return after(stop);
}

function after(step: () => Promise<void>): Promise<void> {
  last = last.then(step, step);
  return last;
}

async function start(output: vscode.LogOutputChannel): Promise<void> {
  if (!settings().get<boolean>("languageServer", true)) {
    return;
  }
  const options: LanguageClientOptions = {
    documentSelector: [
      { scheme: "file", language: "kit" },
      { scheme: "untitled", language: "kit" },
    ],
    outputChannel: output,
  };
  try {
    // The first process is started here: the client would show a notification if kitc is not installed, and highlighting,
    // snippets and commands work without a server.
    let first: ChildProcess | undefined = await launch();
    const server: ServerOptions = async () => {
      const process = first ?? (await launch());
      first = undefined;
      return process;
    };
    const starting = new LanguageClient("kit", "Kit", server, options);
    await starting.start();
    client = starting;
  } catch (error) {
    output.error(`The language server did not start: ${error instanceof Error ? error.message : String(error)}`);
  }
}

/** Starts a server process. Fails if the program does not exist. */
async function launch(): Promise<ChildProcess> {
  const process = spawn(program(), ["lsp"], { cwd: directory() });
  await once(process, "spawn");
  return process;
}

async function stop(): Promise<void> {
  const running = client;
  client = undefined;
  // vscode-languageclient 12 shows an error if it stops in the same tick in which a request begins.
  await setImmediate();
  // Stopping fails if the server has already exited.
  await running?.stop().catch(() => undefined);
}
