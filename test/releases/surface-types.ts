/** The library's part of the public surface, read from its declared types with the TypeScript compiler. */
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'
import { entryPointsOf, manifestOf } from './releases.js'
import { UserDocs } from './user-docs.js'

const isBuiltIn = ({ declarations }: ts.Symbol): boolean =>
  declarations?.every(declaration => declaration.getSourceFile().fileName.includes('/typescript/lib/')) === true

const isPublic = (member: ts.Symbol): boolean =>
  !/^(#|__#|prototype$)/.test(member.name) &&
  (member.declarations ?? []).every(
    declaration => (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) === 0,
  )

/** Where a walk goes. A recording follows the documented names, and a check the recorded paths. */
interface Guide {
  follows(path: string, name: string): boolean
  /** Whether to list the members of a type at this path. */
  enters(path: string, type: ts.Type): boolean
}

/** Names everything by the path on which a program reaches it, so internal types and files may be renamed. */
class TypeWalker {
  readonly lines: string[] = []
  readonly #checker: ts.TypeChecker
  readonly #guide: Guide
  /** Members wait here, so that a type is first reached by its shortest path. */
  readonly #queue: [path: string, type: ts.Type][] = []

  constructor(checker: ts.TypeChecker, guide: Guide) {
    this.#checker = checker
    this.#guide = guide
  }

  add(path: string, type: ts.Type): void {
    this.lines.push(path)
    this.#queue.push([path, type])
  }

  run(): void {
    for (const [path, type] of this.#queue) this.#walk(path, type)
  }

  #walk(path: string, type: ts.Type): void {
    const checker = this.#checker
    const guide = this.#guide
    // The type of a JSON value is an array of itself.
    if (path.endsWith('[][][]')) return
    // A program that names a generic type without arguments gets their defaults.
    const fallback = (type.flags & ts.TypeFlags.TypeParameter) === 0 ? undefined : type.getDefault()
    if (fallback !== undefined) return this.#walk(path, fallback)
    if (type.isStringLiteral() && guide.follows(path, type.value)) this.lines.push(`${path} = '${type.value}'`)
    if (type.isUnion()) {
      if (type.aliasSymbol !== undefined && !guide.enters(path, type)) return
      for (const one of type.types) this.#walk(path, one)
      return
    }
    if ((type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) === 0) return
    const isPromise = type.getSymbol()?.name === 'Promise'
    if (isPromise || checker.isArrayType(type))
      return this.#walk(isPromise ? path : `${path}[]`, checker.getTypeArguments(type as ts.TypeReference)[0]!)
    if (!guide.enters(path, type)) return
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      for (const [at, parameter] of signature.parameters.entries())
        this.add(`${path}(${at})`, checker.getTypeOfSymbol(parameter))
      if (type.getConstructSignatures().length === 0) this.#queue.push([`${path}()`, signature.getReturnType()])
    }
    for (const member of type.getProperties()) {
      if (isPublic(member) && !isBuiltIn(member) && guide.follows(path, member.name))
        this.add(`${path}.${member.name}`, checker.getTypeOfSymbol(member))
    }
  }
}

/** Lists each declared type once. An instance of a generic type counts as that type, because they have no end. */
function guideByDocs(docs: UserDocs): Guide {
  const entered = new Set<ts.Symbol | ts.Type>()
  return {
    follows: (path, name) => docs.showsMember(name, path),
    enters: (_path, type) => {
      const isMapped = ((type as ts.ObjectType).objectFlags & ts.ObjectFlags.Mapped) !== 0
      const identity = (isMapped ? undefined : type.getSymbol()) ?? type
      return entered.size < entered.add(identity).size
    },
  }
}

function guideByRecording(recorded: readonly string[]): Guide {
  const paths = new Set(recorded.filter(line => line.startsWith('type ')).flatMap(pathsTo))
  return { follows: () => true, enters: path => paths.has(path) }
}

/** Every path that a line continues. */
const pathsTo = (line: string): string[] =>
  [...line.matchAll(/[.([]| = /g)].map(({ index }) => line.substring(0, index))

function typeLines(root: string, guide: Guide): string[] {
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
      entry: name,
      name: alias.name,
      symbol: (alias.flags & ts.SymbolFlags.Alias) === 0 ? alias : checker.getAliasedSymbol(alias),
    })),
  )
  const walker = new TypeWalker(checker, guide)
  // The client's members are then named by their usual path.
  exports.sort((left, right) => Number(right.name === 'connect') - Number(left.name === 'connect'))
  for (const { entry, name, symbol } of exports.filter(one => guide.follows('', one.name))) {
    const isType = (symbol.flags & ts.SymbolFlags.Type) !== 0
    walker.add(
      `type ${entry} ${name}`,
      isType ? checker.getDeclaredTypeOfSymbol(symbol) : checker.getTypeOfSymbol(symbol),
    )
  }
  walker.run()
  return walker.lines
}

/**
 * What no healthy cluster shows, and so is read from the source: the error codes that commands and nodes raise themselves, and the names of
 * events, conditions, metrics, environment variables and alerts.
 */
function sourceLines(root: string): string[] {
  const read = (path: string): string => readFileSync(join(root, path), 'utf8')
  const source = ['src', 'bin', 'scripts/install']
    .flatMap(folder =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map(path => join(folder, path)),
    )
    .filter(path => /\.(ts|mjs)$/.test(path))
    .map(read)
    .join('\n')
  const linesOf = (start: string, text: string, name: RegExp): string[] =>
    (text.match(name) ?? []).map(found => start + found)
  return [
    ...linesOf('error ', source, /(?<=new (?:Command|Backup|Startup)Error\(\s*')\w+/g),
    ...linesOf('name ', source, /(?<='(?:debug|info|warn|error)',\s*')[a-z-]+\.[a-z.-]+(?=')|\bKARST_\w+/g),
    ...linesOf('name ', source, /(?<=')[a-z]+(-[a-z]+)+(?=')/g),
    ...linesOf('name karst_', read('src/runtime/metrics/metric-help.ts'), /(?<=^ {2})[a-z]\w+(?=:)/gm),
    ...linesOf('name ', read('ops/alerts.yml'), /(?<=alert: )\w+/g),
  ]
}

/** @param wanted  the lines to look for, or for a new recording the docs whose names are wanted */
export async function librarySurface(root: string, wanted: readonly string[] | UserDocs): Promise<string[]> {
  const lines = [
    ...Object.keys(manifestOf(root).scripts).map(name => `npm ${name}`),
    ...sourceLines(root),
    ...typeLines(root, wanted instanceof UserDocs ? guideByDocs(wanted) : guideByRecording(wanted)),
  ]
  for (const [entry, { module }] of entryPointsOf(root)) {
    const exported = (await import(pathToFileURL(module).href)) as Record<string, unknown>
    lines.push(...Object.entries(exported).map(([name, value]) => `export ${entry} ${name}: ${typeof value}`))
  }
  return lines
}
