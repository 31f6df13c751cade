// The graph of a file as a Mermaid diagram in a Markdown preview.

import * as path from "node:path";
import * as vscode from "vscode";
import { given, run } from "./kitc";

const SCHEME = "kit-graph";

/** Documents with the graph of a file, whose URI is the query of the document's URI. */
export class Graphs implements vscode.TextDocumentContentProvider {
  private readonly changed = new vscode.EventEmitter<vscode.Uri>();
  private readonly shown = new Set<string>();
  readonly onDidChange = this.changed.event;

  register(): vscode.Disposable {
    return vscode.Disposable.from(this.changed, vscode.workspace.registerTextDocumentContentProvider(SCHEME, this));
  }

  /** Opens the preview beside the file. */
  async show(file: vscode.Uri): Promise<void> {
    const uri = vscode.Uri.from({ scheme: SCHEME, path: `${file.path}.md`, query: file.toString() });
    this.shown.add(uri.toString());
    await vscode.commands.executeCommand("markdown.showPreviewToSide", uri);
  }

  /** Updates all previews, because a saved file may be a module of another one. */
  async update(): Promise<void> {
    if (this.shown.size === 0) {
      return;
    }
    this.shown.forEach((uri) => this.changed.fire(vscode.Uri.parse(uri)));
    // VS Code closes the document of an open preview after some minutes. This opens it again.
    await vscode.commands.executeCommand("markdown.preview.refresh");
  }

  async provideTextDocumentContent(uri: vscode.Uri): Promise<string> {
    const file = vscode.Uri.parse(uri.query);
    const title = `# ${path.basename(file.fsPath)}`;
    try {
      const diagram = await run(file, ["compile", file.fsPath, "--draw", "mermaid", ...given(file)]);
      return `${title}\n\n\`\`\`mermaid\n${diagram}\`\`\`\n`;
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      const help = "The settings `kit.parameters` and `kit.metadata` set files with parameters and data sources.";
      return `${title}\n\n\`\`\`text\n${message}\n\`\`\`\n\n${help}\n`;
    }
  }
}
