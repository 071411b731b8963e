// SPDX-License-Identifier: Apache-2.0
// node surface.mjs CHECKOUT: print what the JavaScript package exports and what it declares.
import { log } from 'node:console';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { argv } from 'node:process';
import { pathToFileURL } from 'node:url';

const ts = createRequire(import.meta.url)('/usr/share/nodejs/typescript');
const checkout = argv[2];
const { types, ...entries } = JSON.parse(readFileSync(join(checkout, 'package.json'))).exports;
const program = ts.createProgram(
  [join(checkout, types)], { strict: true, target: ts.ScriptTarget.ES2022, types: [] });
const checker = program.getTypeChecker();
const file = program.getSourceFile(join(checkout, types));

const isOurs = symbol => symbol?.declarations?.some(node => node.getSourceFile() === file);
const isOptional = member => member.flags & ts.SymbolFlags.Optional;
const typeOf = symbol => checker.getTypeOfSymbolAtLocation(symbol, file);

/**
 * Each alternative of a union has its own line, so that a union may grow. The type of a parameter
 * is spelt out, so that a wider interface may replace it.
 */
function describe(path, type, role) {
  log(path);
  for (const part of type.isUnion() ? type.types : [type]) {
    const isAnonymous = part.objectFlags & ts.ObjectFlags.Anonymous;
    const isSpeltOut = part.objectFlags && isOurs(part.symbol) && (role || isAnonymous);
    if (isSpeltOut || part.isIntersection()) {
      describeMembers(path, part, role);
    } else if (!(part.flags & ts.TypeFlags.Undefined)) {
      log(`${path}: ${checker.typeToString(part, undefined, ts.TypeFormatFlags.NoTruncation)}`);
    }
  }
}

/** A caller supplies every mandatory member of a parameter, at any depth. */
function describeMandatory(path, type, seen = []) {
  for (const part of type.isUnion() ? type.types : [type]) {
    if (seen.includes(part)) continue;
    const inner = checker.isArrayType(part) ? checker.getTypeArguments(part) : [];
    for (const element of inner) describeMandatory(`${path}[]`, element, [...seen, part]);
    for (const member of part.getProperties().filter(isOurs)) {
      log(path);
      if (!isOptional(member)) log(`required ${path} ${member.name}`);
      describeMandatory(`${path}.${member.name}`, typeOf(member), [...seen, part]);
    }
  }
}

function describeMembers(path, type, role) {
  for (const member of type.getProperties().filter(isOurs)) {
    describe(`${path}.${member.name}`, typeOf(member));
    if (role !== 'parameter' && !isOptional(member)) log(`${path}.${member.name} is present`);
  }
  const signatures = [...type.getCallSignatures(), ...type.getConstructSignatures()];
  for (const signature of signatures.filter(one => one.declaration?.getSourceFile() === file)) {
    // The library supplies the arguments of a callback, so it may add to them.
    const isCallback = ts.isFunctionTypeNode(signature.declaration);
    signature.parameters.forEach((parameter, index) => {
      describe(`${path}(${index + 1})`, typeOf(parameter), isCallback ? undefined : 'parameter');
      if (isCallback) return;
      describeMandatory(`${path}(${index + 1})`, typeOf(parameter));
      if (!checker.isOptionalParameter(parameter.valueDeclaration)) log(`required ${path} ${index + 1}`);
    });
    describe(`${path}()`, signature.getReturnType());
  }
}

for (const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(file))) {
  const path = `typescript ${symbol.name}`;
  if (symbol.flags & ts.SymbolFlags.Value) describe(path, typeOf(symbol));
  if (symbol.flags & ts.SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    describe(path, type, 'definition');
    for (const base of type.getBaseTypes() ?? []) {
      if (!isOurs(base.symbol)) log(`${path} extends ${checker.typeToString(base)}`);
    }
  }
}

for (const [condition, entry] of Object.entries(entries)) {
  for (const [name, value] of Object.entries(await import(pathToFileURL(join(checkout, entry))))) {
    log(`javascript ${condition} ${name}`);
    for (const member of Object.getOwnPropertyNames(value.prototype ?? {})) {
      log(`javascript ${condition} ${name}.${member}`);
    }
  }
}
