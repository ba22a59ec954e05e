// Prints the public API for ci/api/clients, as one line for each fact that a program can depend on.

import { fileURLToPath } from "node:url";
import * as ts from "typescript/ast";
import { API, ModuleKind, SymbolFlags } from "typescript/sync";

const entry = fileURLToPath(new URL("../dist/index.d.ts", import.meta.url));
using api = new API();
const program = api.createProgram([entry], { module: ModuleKind.NodeNext, types: [], noLib: true });
const { checker } = program.getProject();

/**
 * The exports, and the types that they refer to.
 * @type {Set<ts.Declaration>}
 */
const reachable = new Set();

/** @param {import("typescript/sync").Symbol | undefined} symbol */
function declarationsOf(symbol) {
  return symbol?.declarations.flatMap((handle) => handle.resolve() ?? []) ?? [];
}

/** @param {import("typescript/sync").Symbol | undefined} symbol */
function reach(symbol) {
  const target = symbol && symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
  for (const declaration of declarationsOf(target)) {
    if (ts.isSourceFile(declaration.parent) || ts.isVariableDeclaration(declaration)) reachable.add(declaration);
  }
}

/** @param {ts.Node} node */
function reachReferences(node) {
  if (ts.isIdentifier(node)) reach(checker.getSymbolAtLocation(node));
  node.forEachChild(reachReferences);
}

/** @param {ts.Node} node */
function text(node) {
  const source = api.printer.printNode(node);
  return source.replace(/\s+/g, " ").replace(/^(export )?(declare )?/, "");
}

/** @param {ts.Node} node */
function nameOf(node) {
  return "name" in node && node.name ? text(/** @type {ts.Node} */ (node.name)) : undefined;
}

/**
 * A function has a line for each number of arguments, so that it can gain optional parameters.
 * @param {ts.Node} node
 * @returns {string[]}
 */
function describe(node) {
  if (ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node)) return describeMembers(node);
  if (!ts.isSignatureDeclaration(node)) return [text(node)];

  const name = nameOf(node) ?? "constructor";
  const generics = node.typeParameters ? `<${node.typeParameters.map(text).join(", ")}>` : "";
  const result = node.type ? `: ${text(node.type)}` : "";
  const required = node.parameters.filter((parameter) => !parameter.questionToken).length;

  const lines = [];
  for (let count = required; count <= node.parameters.length; count++) {
    lines.push(`${name}${generics}(${node.parameters.slice(0, count).map(text).join(", ")})${result}`);
  }
  return lines;
}

/** @param {ts.ClassDeclaration | ts.InterfaceDeclaration} node */
function describeMembers(node) {
  const members = [...node.members].filter((member) => !nameOf(member)?.startsWith("#"));
  const lines = [...(node.heritageClauses ?? []), ...members].flatMap(describe);

  // A new required member would break the objects that programs pass.
  if (ts.isInterfaceDeclaration(node)) {
    const required = node.members.filter((member) => !("postfixToken" in member && member.postfixToken)).map(nameOf);
    lines.push(`requires (${required.toSorted().join(", ")})`);
  }
  return lines.map((line) => `${node.name?.text} ${line.trim()}`);
}

const index = program.getSourceFile(entry);
const indexSymbol = index && checker.getSymbolAtLocation(index);
if (!indexSymbol) throw new Error("the package is not built; run `npm run build`");

for (const symbol of checker.getExportsOfModule(indexSymbol)) {
  const isType = declarationsOf(symbol).every(ts.isTypeOnlyExportDeclaration);
  console.log(`typescript exports the ${isType ? "type" : "value"} ${symbol.name}`);
  reach(symbol);
}
for (const declaration of reachable) {
  reachReferences(declaration);
  for (const line of describe(declaration)) console.log(`typescript ${line}`);
}
