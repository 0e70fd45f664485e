// Prints the Node.js client's reference page from its types and their comments.
import { createRequire } from "node:module";

/** @import { Signature, Symbol as TypeSymbol, Type } from "typescript" */
/** @type {typeof import("typescript")} Only require() searches NODE_PATH. */
const ts = createRequire(import.meta.url)("typescript");

const ENTRY = "clients/javascript/daemon/index.js";
const FIRST = ["open", "OpenOptions", "OverlaneNode", "ConsumeOptions", "Handler", "Consumer", "Message", "Group", "Subscription"];
/** Only the client creates these. */
const HANDLES = ["OverlaneNode", "Group", "Subscription", "Objects", "RemoteObject"];
const INTRODUCTION = `# Node.js reference

\`scripts/checks/lint references\` generates this page from the module \`overlane/node\`. The [Node.js guide](../guides/node.md) shows
how to use it. Durations are milliseconds, and a question mark follows an optional name.`;

const program = ts.createProgram([ENTRY], { allowJs: true, strict: true, target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.Preserve, types: [] });
const checker = program.getTypeChecker();
const FORMAT = ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;

const code = (/** @type {string} */ source) => `\`\`\`ts\n${source}\n\`\`\``;
const comment = (/** @type {TypeSymbol | undefined} */ symbol) => (
  ts.displayPartsToString(symbol?.getDocumentationComment(checker)) ||
  ts.displayPartsToString(symbol?.getJsDocTags().find(({ name }) => name === "readonly")?.text)
);
const print = (/** @type {Type} */ type, flags = 0) => checker.typeToString(type, undefined, FORMAT | flags).replaceAll(" | undefined;", ";");

/**
 * @param {string} name
 * @param {TypeSymbol} symbol
 * @param {boolean} optional
 */
function declare(name, symbol, optional) {
  const type = print(checker.getTypeOfSymbol(symbol));
  return optional ? [`${name}?`, type.replace(/ \| undefined$/, "")] : [name, type];
}

/**
 * @param {string} name
 * @param {Signature} signature
 */
function call(name, signature) {
  const parameters = signature.parameters.map((parameter) => {
    const declaration = /** @type {import("typescript").ParameterDeclaration} */ (parameter.valueDeclaration);
    const label = ts.isIdentifier(declaration.name) ? parameter.name : "options";
    const rest = declaration.dotDotDotToken ? "..." : "";
    return declare(rest + label, parameter, checker.isOptionalParameter(declaration)).join(": ");
  });
  return code(`${name}(${parameters.join(", ")}): ${print(signature.getReturnType())}`);
}

/** @param {TypeSymbol} exported */
function describe(exported) {
  const { name } = exported, symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  if (symbol.flags & ts.SymbolFlags.Function) return [call(name, checker.getTypeOfSymbol(symbol).getCallSignatures()[0]), comment(symbol)];
  if (symbol.flags & ts.SymbolFlags.Variable) return [code(`const ${name}: symbol`), comment(symbol)];
  const declared = checker.getDeclaredTypeOfSymbol(symbol);
  // The alias of a generic interface refers to an instance of it.
  const { target } = /** @type {import("typescript").TypeReference} */ (declared);
  const type = /** @type {Type} */ (target?.isClassOrInterface() ? target : declared);
  if (!type.isClassOrInterface()) return [code(`type ${name} = ${print(type, ts.TypeFormatFlags.InTypeAlias)}`), comment(type.aliasSymbol)];
  const constructors = HANDLES.includes(name) ? [] : checker.getTypeOfSymbol(symbol).getConstructSignatures();
  const fields = [], methods = [];
  for (const member of type.getProperties()) {
    if (/^(#|__@)/.test(member.name) || member.declarations?.some((node) => program.isSourceFileDefaultLibrary(node.getSourceFile()))) continue;
    const [signature] = checker.getTypeOfSymbol(member).getCallSignatures();
    const field = declare(member.name, member, Boolean(member.flags & ts.SymbolFlags.Optional)).join(": ");
    if (signature) methods.push(`### ${name}.${member.name}`, call(member.name, signature), comment(member));
    else fields.push([`- \`${field}\``, comment(member).replaceAll("\n", " ")].filter(Boolean).join(": "));
  }
  return [comment(type.symbol), ...constructors.map((signature) => call(`new ${name}`, signature)), fields.join("\n"), ...methods];
}

const source = program.getSourceFile(ENTRY), entry = source && checker.getSymbolAtLocation(source);
if (!entry) throw new Error(`cannot read ${ENTRY}; run this in the root of the checkout`);
const sections = new Map(checker.getExportsOfModule(entry).map((symbol) => [symbol.name, describe(symbol)]));
const names = [...new Set([...FIRST, ...[...sections.keys()].sort()])];
console.log([INTRODUCTION, ...names.flatMap((name) => [`## ${name}`, ...(sections.get(name) ?? [])])].filter(Boolean).join("\n\n"));
