// Reads a method's parameters from its source, because `length` ignores default and rest parameters.

const COMMENT = /\/\*[^]*?\*\/|\/\/.*/;
const STRING = /"(?:\\[^]|[^"\\\n])*"|'(?:\\[^]|[^'\\\n])*'/;
/** A slash begins a regular expression only where an operand is due. */
const PATTERN = /\/(?<=(?:[(,=:[!&|?{;>]|\breturn)\s*\/)(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/[\\\n])+\//;
const TOKEN = new RegExp(`(${COMMENT.source}|${STRING.source}|${PATTERN.source})|[^]`, "y");
/** The text of a template, up to its end or its next substitution. */
const TEMPLATE_TEXT = /(?:\\[^]|[^\\])*?(`|\$\{|$)/y;
/** A use of the variable, rather than of a property of that name. */
const ARGUMENTS = /(?<![\w$#]|(?<!\.\.)\.\s*)arguments\s*[[.)]/;

/**
 * Replaces comments and literal text with spaces. A template's substitutions are code, and stay.
 * @param {string} source
 */
function codeOf(source) {
  let code = "";
  /** @type {boolean[]} For each open brace, whether it began a substitution. */
  const braces = [];
  for (let token; (token = TOKEN.exec(source));) {
    const [text, literal] = token;
    code += literal ? " " : text;
    if (text === "{") braces.push(false);
    if (text === "`" || (text === "}" && braces.pop())) {
      TEMPLATE_TEXT.lastIndex = TOKEN.lastIndex;
      const [skipped = "", end] = TEMPLATE_TEXT.exec(source) ?? [];
      TOKEN.lastIndex += skipped.length;
      if (end === "${") braces.push(true);
    }
  }
  return code;
}

/** @type {WeakMap<Function, { first: string, hasSecond: boolean, isSole: boolean, isBound: boolean }>} */
const signatures = new WeakMap();

/**
 * Reads the start of a parameter list. A list in any other form gets its arguments as in a local call.
 * @param {Function} method
 */
export function signatureOf(method) {
  let signature = signatures.get(method);
  if (signature) return signature;
  const code = codeOf(Function.prototype.toString.call(method));
  const [, first = "", end, comma] = /^[^(=]*\(\s*([\w$]+|\[[^()\]]*\])\s*(?:(,?\s*\))|(?:=[^,(){[]*)?(,)(?!\s*\)))?/.exec(code) ?? [];
  // Compilers turn default and rest parameters into uses of `arguments`.
  const isSole = Boolean(end) && !ARGUMENTS.test(code);
  signature = { first, hasSecond: Boolean(comma), isSole, isBound: code.endsWith("{ [native code] }") };
  signatures.set(method, signature);
  return signature;
}
