// Extension entry point: commands and event handlers.

import * as vscode from "vscode";
import { folderOf, given, program, run, sayNotFound } from "./kitc";
import { startServer, stopServer } from "./server";

export async function activate(context: vscode.ExtensionContext): Promise<void> {
  const output = vscode.window.createOutputChannel("Kit", { log: true });
  context.subscriptions.push(
    output,
    vscode.commands.registerCommand("kit.check", (uri?: vscode.Uri) => inTerminal("check", uri, () => [])),
    vscode.commands.registerCommand("kit.plan", (uri?: vscode.Uri) => inTerminal("plan", uri, given)),
    vscode.commands.registerCommand("kit.restart", () => startServer(output)),
    vscode.workspace.onDidChangeConfiguration(async (change) => {
      if (change.affectsConfiguration("kit.path") || change.affectsConfiguration("kit.languageServer")) {
        await startServer(output);
      }
    }),
  );
  await startServer(output);
}

export async function deactivate(): Promise<void> {
  await stopServer();
}

/** Saves the document that a command applies to, and returns its file. Returns undefined in an untrusted workspace. */
async function savedFile(uri?: vscode.Uri): Promise<vscode.Uri | undefined> {
  if (!vscode.workspace.isTrusted) {
    const manage = "Manage Workspace Trust";
    const message = "Kit runs only its language server in an untrusted workspace.";
    if ((await vscode.window.showWarningMessage(message, manage)) === manage) {
      await vscode.commands.executeCommand("workbench.trust.manage");
    }
    return undefined;
  }
  const file = uri ?? vscode.window.activeTextEditor?.document.uri;
  if (file === undefined) {
    await vscode.window.showInformationMessage("Open a .kit file first.");
    return undefined;
  }
  const document = await vscode.workspace.openTextDocument(file);
  if ((document.isUntitled || document.isDirty) && !(await document.save())) {
    return undefined;
  }
  // Saving an untitled document opens a new document.
  const saved = document.isUntitled ? vscode.window.activeTextEditor?.document.uri : document.uri;
  if (saved?.scheme !== "file") {
    await vscode.window.showInformationMessage("Save the file first: kitc reads it from disk.");
    return undefined;
  }
  return saved;
}

/** Runs a kitc subcommand in a terminal, where the user can read the output and answer questions. */
async function inTerminal(verb: string, uri: vscode.Uri | undefined, more: (file: vscode.Uri) => string[]): Promise<void> {
  const file = await savedFile(uri);
  if (file === undefined) {
    return;
  }
  try {
    await run(file, ["--version"]);
  } catch {
    await sayNotFound(file);
    return;
  }
  // Start the program without a shell, so that file names cannot be interpreted.
  const execution = new vscode.ProcessExecution(program(file), [verb, file.fsPath, ...more(file)], { cwd: folderOf(file) });
  const scope = vscode.workspace.getWorkspaceFolder(file) ?? vscode.TaskScope.Workspace;
  const task = new vscode.Task({ type: "kit", verb }, scope, `kitc ${verb}`, "Kit", execution);
  task.presentationOptions = { reveal: vscode.TaskRevealKind.Always, panel: vscode.TaskPanelKind.Dedicated, clear: true };
  await vscode.tasks.executeTask(task);
}
