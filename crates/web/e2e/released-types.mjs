// Compares the package's type declarations with those of a release.
//
// Assignability is not enough: it overlooks a removed option and a narrowed parameter of a method, and a
// class with private fields is never assignable to its copy.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { loadTool } from "./support.mjs";

/** @import { Signature, Symbol, Type, TypeChecker, TypeReference } from "typescript" */

/** @type {typeof import("typescript")} */
const ts = loadTool("typescript");

/** @param {Symbol} symbol */
const isOptional = (symbol) => Boolean(symbol.flags & ts.SymbolFlags.Optional);

/** @param {Type} type */
const isAny = (type) => Boolean(type.flags & ts.TypeFlags.Any);

/** @param {Type} type */
const alternatives = (type) => (type.isUnion() ? type.types : [type]);

/** A well-known symbol's name ends in a serial number. @param {Symbol} symbol */
const nameOf = (symbol) => symbol.name.replace(/@\d+$/, "");

class Comparison {
  /** @param {import("typescript").Program} program */
  constructor(program) {
    this.program = program;
    /** @type {TypeChecker} */
    this.checker = program.getTypeChecker();
    /** The released types that are being compared, to end the recursion. @type {Type[]} */
    this.ancestors = [];
  }

  /** @param {string} directory */
  exports(directory) {
    const source = this.program.getSourceFile(join(directory, "index.d.ts"));
    const module = source && this.checker.getSymbolAtLocation(source);
    if (!module) throw new Error(`${directory} has no index.d.ts`);
    /** @type {Map<string, Type>} */
    const types = new Map();
    for (const exported of this.checker.getExportsOfModule(module)) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? this.checker.getAliasedSymbol(exported) : exported;
      if (symbol.flags & ts.SymbolFlags.Value) types.set(exported.name, this.checker.getTypeOfSymbol(symbol));
      if (symbol.flags & ts.SymbolFlags.Type) types.set(`type ${exported.name}`, this.checker.getDeclaredTypeOfSymbol(symbol));
    }
    return types;
  }

  /** Whether the package declares this object type, rather than the standard library. @param {Type} type */
  isOwn(type) {
    const declared = type.symbol?.declarations?.[0]?.getSourceFile();
    return type.isIntersection() || Boolean(declared && !this.program.isSourceFileDefaultLibrary(declared));
  }

  /**
   * @param {string} path
   * @param {Type} released
   * @param {Type} current
   * @param {boolean} isInput Whether the application supplies the value. An input may widen, and an output may narrow.
   * @returns {string[]}
   */
  types(path, released, current, isInput) {
    if (released === current || this.ancestors.includes(released)) return [];
    const changed = [`${path}: ${[released, current].map((it) => this.checker.typeToString(it, undefined, ts.TypeFormatFlags.InTypeAlias)).join(" became ")}`];
    if (isAny(current)) return changed;
    if (released.isUnion() || current.isUnion()) {
      const [supplied, accepted] = (isInput ? [released, current] : [current, released]).map(alternatives);
      return supplied.flatMap((value) => {
        const attempts = accepted.map((it) => this.types(path, isInput ? value : it, isInput ? it : value, isInput));
        if (attempts.some((problems) => problems.length === 0)) return [];
        return attempts.find((problems) => !problems[0].startsWith(`${path}:`)) ?? changed;
      });
    }
    if (this.isOwn(released) && this.isOwn(current)) {
      this.ancestors.push(released);
      const problems = [...this.members(path, released, current, isInput), ...this.signatures(path, released, current)];
      this.ancestors.pop();
      return problems;
    }
    if (released.symbol && released.symbol === current.symbol && "target" in released) {
      const [before, after] = [released, current].map((it) => this.checker.getTypeArguments(/** @type {TypeReference} */ (it)));
      return before.flatMap((argument, n) => this.types(`${path}<>`, argument, after[n], isInput));
    }
    return (isInput ? this.checker.isTypeAssignableTo(released, current) : this.checker.isTypeAssignableTo(current, released)) ? [] : changed;
  }

  /**
   * @param {string} path
   * @param {Type} released
   * @param {Type} current
   * @param {boolean} isInput
   */
  *members(path, released, current, isInput) {
    const [before, after] = [released, current].map((type) => (
      new Map(type.getProperties().filter(({ name }) => name !== "prototype" && !name.startsWith("#")).map((it) => [nameOf(it), it]))
    ));
    for (const [name, member] of before) {
      const kept = after.get(name);
      if (kept) yield* this.types(`${path}.${name}`, this.checker.getTypeOfSymbol(member), this.checker.getTypeOfSymbol(kept), isInput);
      else yield `${path}.${name}: removed`;
    }
    for (const [name, member] of after) {
      if (isInput && !before.has(name) && !isOptional(member)) yield `${path}.${name}: now required`;
    }
  }

  /**
   * @param {string} path
   * @param {Type} released
   * @param {Type} current
   */
  *signatures(path, released, current) {
    /** @param {Signature} signature */
    const parameters = (signature) => signature.parameters.map((it) => this.checker.getTypeOfSymbol(it));
    // The other constructors take internal objects, so applications cannot call them.
    const kind = path === "OverlaneError" ? ts.SignatureKind.Construct : ts.SignatureKind.Call;
    for (const [n, signature] of this.checker.getSignaturesOfType(released, kind).entries()) {
      const kept = this.checker.getSignaturesOfType(current, kind)[n];
      if (!kept || kept.parameters.length < signature.parameters.length) {
        yield `${path}: a signature or parameter was removed`;
        continue;
      }
      for (const [n, type] of parameters(kept).entries()) {
        const before = parameters(signature)[n] ?? this.checker.getUndefinedType();
        yield* this.types(`${path}(${kept.parameters[n].name})`, before, type, true);
      }
      yield* this.types(`${path}()`, signature.getReturnType(), kept.getReturnType(), false);
    }
  }
}

/** The directory of the entry for Node.js has no manifest of its own. @param {string} directory */
function entryPoints(directory) {
  const manifest = join(directory, "package.json");
  return existsSync(manifest) ? Object.keys(JSON.parse(readFileSync(manifest, "utf8")).exports) : [];
}

/**
 * Returns a function that lists how one of these packages breaks a program that was written for another.
 * @param {string[]} directories
 */
export function typeComparer(directories) {
  const options = { strict: true, target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.Preserve, types: [] };
  const comparison = new Comparison(ts.createProgram(directories.map((it) => join(it, "index.d.ts")), options));
  return (/** @type {string} */ released, /** @type {string} */ current) => {
    const exports = comparison.exports(current);
    const problems = [...comparison.exports(released)].flatMap(([name, type]) => {
      const kept = exports.get(name);
      if (!kept) return [`${name}: removed`];
      // A type may serve as an input or as an output. The functions that use it check the right direction.
      const [asOutput, asInput] = [false, true].map((isInput) => comparison.types(name, type, kept, isInput));
      return name.startsWith("type ") && !type.isClass() && asInput.length === 0 ? [] : asOutput;
    });
    const removed = entryPoints(released).filter((it) => !entryPoints(current).includes(it));
    return [...problems, ...removed.map((it) => `entry point ${it}: removed`)];
  };
}
