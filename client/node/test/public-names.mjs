// Prints the names that each TypeScript file exports, with their members and parameters, one per line. An empty line
// ends each file's list. tests/packages compares them with a release's.
import { dirname, resolve } from "node:path";
import ts from "typescript";

const files = process.argv.slice(2).map((file) => resolve(file));
// Only the packages' own files are read, because the types of ioredis and Node.js are slow to load.
const ownFiles = files.flatMap((file) => ts.sys.readDirectory(dirname(file), [".ts"]));
const options = { module: ts.ModuleKind.Node16, lib: ["lib.es2022.d.ts"], types: [], noResolve: true };
const program = ts.createProgram(ownFiles, options);
const checker = program.getTypeChecker();
const isOwn = (symbol) => ownFiles.includes(symbol.declarations?.[0].getSourceFile().fileName);
// A member whose name is one of the package's symbols is private too. TypeScript gives that name a changing number.
const isPublic = ({ name }) => !name.startsWith("#") && !name.startsWith("__@");

/** Prints name, and what its type has down to a depth. */
function print(name, type, depth) {
  console.log(name);
  if (depth === 0) return;
  for (const { parameters } of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
    parameters.forEach((parameter, i) => print(`${name}(${i}: ${parameter.name})`, checker.getTypeOfSymbol(parameter), 1));
  }
  for (const member of type.getProperties().filter((member) => isOwn(member) && isPublic(member))) {
    print(`${name}.${member.name}`, checker.getTypeOfSymbol(member), depth - 1);
  }
}

for (const file of files) {
  for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))) {
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    if (symbol.flags & ts.SymbolFlags.Value) print(`value ${exported.name}`, checker.getTypeOfSymbol(symbol), 1);
    if (symbol.flags & ts.SymbolFlags.Type) print(exported.name, checker.getDeclaredTypeOfSymbol(symbol), 2);
  }
  console.log();
}
