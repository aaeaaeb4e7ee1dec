/** Decides which lines of a release's surface its user docs show: README.md, docs/ without docs/design, and examples/. */
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'

interface Page {
  readonly path: string
  /** The code blocks and code spans of a Markdown page, or the whole of an example. */
  readonly code: readonly string[]
}

function pagesOf(root: string): Page[] {
  const filesIn = (folder: string): string[] =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map(path => `${folder}/${path}`)
  return ['README.md', ...filesIn('docs'), ...filesIn('examples')]
    .filter(path => /\.(md|mjs)$/.test(path) && !path.startsWith('docs/design/'))
    .map(path => {
      const text = readFileSync(join(root, path), 'utf8')
      const marked = [...text.matchAll(/```([^]*?)```|`([^`]+)`/g)].map(([, block, span]) => block ?? span!)
      return { path, code: path.endsWith('.md') ? marked : [text] }
    })
}

const wordsOf = (pages: readonly Page[], word: RegExp): Set<string> =>
  new Set(pages.flatMap(({ code }) => code.flatMap(text => text.match(word) ?? [])))

const having = (pages: readonly Page[], wanted: RegExp): Page[] =>
  pages.filter(({ code }) => code.some(text => wanted.test(text)))

const programmingPages =
  /^(README|docs\/(tutorial|develop\/|concepts\/|reference\/(client|limits|keyspaces))|examples\/)/

/** The names on the way to a JSON field, as in `$.stores[].id: number`. */
const fieldsOf = (line: string): string[] => line.substring(line.indexOf(' $')).match(/(?<=\.)[\w-]+/g) ?? []

export class UserDocs {
  /** Whole names, with their dots and hyphens. */
  readonly #names: ReadonlySet<string>
  /** A command's error codes. wire-protocol.md has the servers', some of which have the same names. */
  readonly #errors: ReadonlySet<string>
  readonly #library: ReadonlySet<string>
  readonly #pdMethods: ReadonlySet<string>
  readonly #jsonFields: ReadonlySet<string>
  readonly #httpFields: ReadonlySet<string>
  readonly #events: ReadonlySet<string>
  readonly #metrics: ReadonlySet<string>
  readonly #routes: readonly RegExp[]

  constructor(root: string) {
    const pages = pagesOf(root)
    const programming = pages.filter(({ path }) => programmingPages.test(path))
    this.#names = new Set([...wordsOf(pages, /-*\w([\w.:/-]*\w)?/g), ...wordsOf(pages, /-*\w([\w-]*\w)?/g)])
    this.#errors = wordsOf(
      pages.filter(({ path }) => !path.endsWith('wire-protocol.md')),
      /\w+/g,
    )
    this.#library = wordsOf(programming, /\w+/g)
    this.#pdMethods = wordsOf(pages, /(?<=\bpd\.)\w+(?=\()/g)
    this.#jsonFields = wordsOf(having(pages, /--json/), /[\w-]+/g)
    this.#httpFields = wordsOf(having(pages, /\/pd\/api\//), /[\w-]+/g)
    this.#events = wordsOf(
      pages.filter(({ path }) => /reference\/(events|conditions)/.test(path)),
      /^[a-z-]+$/g,
    )
    this.#metrics = wordsOf(having(pages, /^karst_/), /\w+/g)
    this.#routes = [...wordsOf(pages, /^(GET|POST|PUT|PATCH|DELETE) [\w/{}-]+/g)].map(route => {
      const [method, path] = route.replace(/\{\w+\}/g, '[^/]+').split(' ') as [string, string]
      return new RegExp(`^${method} ${path.startsWith('/') ? '' : '/pd/api/v[12]/'}${path}(\\?|$)`)
    })
  }

  /** For an export, a member or a literal value. @param owner  the path that it continues */
  readonly showsMember = (name: string, owner = ''): boolean =>
    // Many undocumented methods of `client.pd` have names that the docs use for something else.
    owner.endsWith('.pd') ? this.#pdMethods.has(name) : name.split('-').every(word => this.#library.has(word))

  /** @param line  as README.md describes them */
  shows(line: string): boolean {
    const [kind, ...words] = line.replace(/: \w+$/, '').split(' ') as [string, ...string[]]
    const hasAll = (names: readonly string[]): boolean => names.every(name => this.#names.has(name))
    switch (kind) {
      case 'cli':
        return hasAll(line.replace(/^cli | (VALUE|alias|argument .*)/g, '').split(/[ =]/))
      case 'config':
        return hasAll([words[1]!])
      case 'error':
        return this.#errors.has(words[0]!)
      case 'export':
        return this.showsMember(words[1]!)
      case 'json':
        // The fields of `config` are the configuration keys, which have lines of their own.
        return !line.includes(' $.config.') && fieldsOf(line).every(name => this.#jsonFields.has(name))
      case 'route':
        return this.#showsRoute(words[1]!, words[2]!)
      case 'http':
        return (
          !words[1]!.startsWith('/dashboard/') &&
          this.#showsRoute('GET', words[1]!) &&
          fieldsOf(line).every(name => this.#httpFields.has(name))
        )
      case 'grpc':
        return hasAll([words[1]!.substring(1)])
      case 'metric':
        return this.#showsMetric(words[1]!)
      case 'name':
        if (/^[a-z-]+$/.test(words[0]!)) return this.#events.has(words[0]!)
        return hasAll(words) || (words[0]!.startsWith('karst_') && this.#showsMetric(words[0]!))
      // The walk of the types follows only shown members. wire-protocol.md defines the messages by its links to the schemas.
      case 'type':
      case 'wire':
        return true
      default:
        return hasAll(words)
    }
  }

  #showsRoute(method: string, path: string): boolean {
    return this.#routes.some(route => route.test(`${method} ${path}`))
  }

  /** The tables of metrics.md leave out a common prefix or suffix. */
  #showsMetric(series: string): boolean {
    const [name, label] = series.replace(/_bucket\{/, '{').split(/[{}]/) as [string, string?]
    const short = name.replace(/^karst_/, '')
    const forms = [name, short, short.replace(/^(pd|transport)_/, ''), short.replace(/_seconds$/, '')]
    return forms.some(form => this.#metrics.has(form)) && (label === undefined || this.#metrics.has(label))
  }
}
