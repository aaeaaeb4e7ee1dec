/** The library's part of the public surface, read from its declared types with the TypeScript compiler. */
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'
import { entryPointsOf, manifestOf } from './releases.js'

/** Steps from an export into types that are not exported themselves, as in `Cluster.connection().pd`. */
const depthMax = 3

const isPublic = (member: ts.Symbol): boolean =>
  !/^(#|__#|prototype$)/.test(member.name) &&
  (member.declarations ?? []).every(
    declaration => (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) === 0,
  )

/** Names everything by the path on which a program reaches it, so internal types and files may be renamed. */
class TypeWalker {
  readonly lines: string[] = []
  readonly #checker: ts.TypeChecker
  readonly #exported: ReadonlySet<ts.Symbol>
  readonly #paths: ReadonlySet<string> | undefined

  /**
   * @param exported  the walk ends at these types, which have lines of their own
   * @param paths  if given, only these are followed
   */
  constructor(checker: ts.TypeChecker, exported: ReadonlySet<ts.Symbol>, paths: ReadonlySet<string> | undefined) {
    this.#checker = checker
    this.#exported = exported
    this.#paths = paths
  }

  walk(path: string, type: ts.Type, depth: number, isRoot: boolean): void {
    const checker = this.#checker
    if (this.#paths?.has(path) === false) return
    // The type of a JSON value is an array of itself.
    if (path.endsWith('[][][]')) return
    // A program that names a generic type without arguments gets their defaults.
    const fallback = (type.flags & ts.TypeFlags.TypeParameter) === 0 ? undefined : type.getDefault()
    if (fallback !== undefined) return this.walk(path, fallback, depth, isRoot)
    if (type.isStringLiteral()) this.lines.push(`${path} = '${type.value}'`)
    if (type.isUnion())
      return type.types.forEach(one => {
        this.walk(path, one, depth, isRoot)
      })
    if ((type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) === 0) return
    const symbol = type.aliasSymbol ?? type.getSymbol()
    if (checker.isArrayType(type) || symbol?.name === 'Promise') {
      return this.walk(
        symbol?.name === 'Promise' ? path : `${path}[]`,
        checker.getTypeArguments(type as ts.TypeReference)[0]!,
        depth,
        false,
      )
    }
    if (depth >= depthMax || (!isRoot && symbol !== undefined && this.#exported.has(symbol))) return
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      signature.parameters.forEach((parameter, at) => {
        this.lines.push(`${path}(${at})`)
        this.walk(`${path}(${at})`, checker.getTypeOfSymbol(parameter), depth, false)
      })
      if (type.getConstructSignatures().length === 0) this.walk(`${path}()`, signature.getReturnType(), depth, false)
    }
    for (const member of type.getProperties().filter(isPublic)) {
      if (
        member.declarations?.every(declaration => declaration.getSourceFile().fileName.includes('/typescript/lib/')) ===
        true
      )
        continue
      // The keys of brands were symbols that no release exported. Now they are strings, which all copies of the package share.
      const name = `${path}.${member.name.replace(/^__@(\w+)@\d+$|^karst\.(\w+)$/, '[Symbol.$1$2]')}`
      this.lines.push(name)
      this.walk(name, checker.getTypeOfSymbol(member), depth + 1, false)
    }
  }
}

/** Every path that a line continues. */
const pathsTo = (line: string): string[] =>
  [...line.matchAll(/[.([]| = /g)].map(({ index }) => line.substring(0, index))

function typeLines(root: string, recorded: readonly string[] | undefined): string[] {
  const entries = [...entryPointsOf(root)].map(([name, { types }]) => ({ name, file: types }))
  const program = ts.createProgram(
    entries.map(({ file }) => file),
    {
      strict: true,
      module: ts.ModuleKind.NodeNext,
      target: ts.ScriptTarget.ES2022,
      types: [],
      lib: ['lib.es2023.d.ts', 'lib.esnext.disposable.d.ts'],
    },
  )
  const checker = program.getTypeChecker()
  const exports = entries.flatMap(({ name, file }) =>
    checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!).map(alias => ({
      path: `type ${name} ${alias.name}`,
      symbol: (alias.flags & ts.SymbolFlags.Alias) === 0 ? alias : checker.getAliasedSymbol(alias),
    })),
  )
  // A check walks through exported types too: a type may have been exported since the recording.
  const walker =
    recorded === undefined
      ? new TypeWalker(checker, new Set(exports.map(({ symbol }) => symbol)), undefined)
      : new TypeWalker(checker, new Set(), new Set(recorded.filter(line => line.startsWith('type ')).flatMap(pathsTo)))
  for (const { path, symbol } of exports) {
    walker.lines.push(path)
    const isType = (symbol.flags & ts.SymbolFlags.Type) !== 0
    walker.walk(path, isType ? checker.getDeclaredTypeOfSymbol(symbol) : checker.getTypeOfSymbol(symbol), 0, true)
  }
  return walker.lines
}

/** The codes of `{"error": {"code": …}}` that commands and nodes raise themselves. Those of the library are among its types. */
function cliErrorCodes(root: string): string[] {
  const raised = /new (?:Command|Backup|Startup)Error\(\s*'(\w+)'/g
  return readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
    .filter(path => path.endsWith('.ts'))
    .flatMap(path =>
      [...readFileSync(join(root, 'src', path), 'utf8').matchAll(raised)].map(([, code]) => `error ${code}`),
    )
}

/** The npm scripts that users run. Those of maintainers are not a released interface. */
const userScripts = [
  'bench',
  'bench:encryption',
  'bench:first-put',
  'bench:tables',
  'bootstrap',
  'build',
  'check',
  'check:cluster',
  'check:deb',
  'compat',
  'pack:client',
  'pack:deb',
  'sim',
  'start',
  'test',
  'test:all',
  'test:backup',
  'test:long',
  'test:model',
  'test:s3',
  'upgrade',
]

/** @param recorded  the lines to look for; undefined for a new recording */
export async function librarySurface(root: string, recorded: readonly string[] | undefined): Promise<string[]> {
  const lines = [
    ...userScripts.filter(name => name in manifestOf(root).scripts).map(name => `npm ${name}`),
    ...cliErrorCodes(root),
    ...typeLines(root, recorded),
  ]
  for (const [entry, { module }] of entryPointsOf(root)) {
    const exported = (await import(pathToFileURL(module).href)) as Record<string, unknown>
    lines.push(...Object.entries(exported).map(([name, value]) => `export ${entry} ${name}: ${typeof value}`))
  }
  return lines
}
