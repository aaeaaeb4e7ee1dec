/**
 * Reads the source of a query's callback, for the mistakes that leave no trace when it runs. In `a || b`, JavaScript never evaluates `b`.
 *
 * This is no parser. It nests tokens by their brackets, and follows which names hold the row or something made from it. So it can tell
 * `row.a.eq(1) || row.b.eq(2)` from `row.a.eq(name || 'x')`.
 */

interface Group {
  readonly bracket: string
  readonly items: Item[]
}
type Item = string | Group

const token = new RegExp(
  [
    // Comments, strings and regular expressions are one token each, so that their contents do not count.
    /\/\/.*|\/\*[^]*?\*\//u,
    /(["'`])(?:\\[^]|(?!\1)[^\\])*\1/u,
    /(?<=[(,=:?&|!]\s*)\/(?:\\.|\[(?:\\.|[^\]\\])*\]|[^/\\\n[])+\//u,
    /[\p{ID_Continue}$]+|\|\||&&|\?\?|\?\.(?!\d)|=>|[=!<>]=+|\.\.\.|\S/u,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gu',
)
const separators: ReadonlySet<Item> = new Set([',', ';', '?', ':', '=', '=>', 'return'])
const wordOperators: ReadonlySet<Item> = new Set(['in', 'instanceof', 'typeof', 'new', 'void', 'await'])
/** Strings have `startsWith` too, so it is not among them. */
const conditionMethod = /^(eq|ne|lte?|gte?|between|in|isNull|isNotNull|like|and|or|not)$/

const isWord = (item: Item | undefined): item is string => typeof item === 'string' && /^[\p{ID_Continue}$]/u.test(item)
const isGroup = (item: Item | undefined, bracket: string): item is Group =>
  typeof item === 'object' && item.bracket === bracket
const isDot = (item: Item | undefined): boolean => item === '.' || item === '?.'

function nest(source: string): Item[] {
  const open: Item[][] = [[]]
  for (const [text] of source.matchAll(token)) {
    if (text.startsWith('//') || text.startsWith('/*')) continue
    if ('([{'.includes(text)) {
      const items: Item[] = []
      open.at(-1)!.push({ bracket: text, items })
      open.push(items)
    } else if (!')]}'.includes(text)) open.at(-1)!.push(text)
    else if (open.length > 1) open.pop()
  }
  return open[0]!
}

/** The names that a parameter list or a pattern binds. */
const boundBy = (item: Item | undefined): string[] =>
  typeof item !== 'object'
    ? [item ?? ''].filter(isWord)
    : item.items.flatMap((one, at) => (item.items[at + 1] === ':' ? [] : boundBy(one)))

/** Whether a statement without a semicolon ends between two tokens. */
const endsStatement = (last: Item, next: Item | undefined): boolean =>
  isWord(next) &&
  !wordOperators.has(next) &&
  !wordOperators.has(last) &&
  (typeof last === 'object' || isWord(last) || /^["'`]/.test(last))

export class CallbackSource {
  /** The callback applies `||` to a condition, or `&&` or `?:` to a column. */
  misusedOperator: string | undefined
  /** The columns that it takes from the row by destructuring, whether or not it then uses them. */
  readonly destructured = new Set<string>()
  readonly #columnNames = new Set<string>()
  readonly #row: Item | undefined

  constructor(source: string) {
    const items = nest(source)
    const arrow = items.indexOf('=>')
    const at = arrow >= 0 ? arrow - 1 : items.findIndex(item => isGroup(item, '('))
    const parameters = items[at]
    this.#row = typeof parameters === 'object' ? parameters.items[0] : parameters
    this.#destructure(this.#row)
    this.#visit(items.slice(arrow >= 0 ? arrow + 1 : at + 1), new Set(boundBy(this.#row)), true, true)
  }

  #destructure(pattern: Item | undefined): void {
    if (!isGroup(pattern, '{')) return
    for (const [at, item] of pattern.items.entries()) {
      if (!isWord(item) || (at > 0 && pattern.items[at - 1] !== ',')) continue
      const local = pattern.items[at + 1] === ':' ? pattern.items[at + 2] : item
      this.destructured.add(item)
      if (isWord(local)) this.#columnNames.add(local)
    }
  }

  /**
   * @param names  the variables that hold the row, or something made from it
   * @param isResult  the value of these items must be a condition or another expression
   * @param isBody  a `return` here ends the callback itself
   */
  #visit(items: readonly Item[], names: Set<string>, isResult: boolean, isBody: boolean): void {
    let start = 0
    for (let at = 0; at <= items.length; at++) {
      const item = items[at]
      const isSeparator = item === undefined || separators.has(item)
      if (!isSeparator && !(at > start && endsStatement(items[at - 1]!, item))) continue
      const [part, before] = [items.slice(start, at), items[start - 1]]
      if (item === '=>') {
        // The parameters of an inner function hide the outer names.
        const hidden = boundBy(part.at(-1))
        ;[names, isResult, isBody] = [new Set([...names].filter(name => !hidden.includes(name))), false, false]
      } else {
        if (before === 'return' && isBody) isResult = true
        this.#check(part, item, names, isResult && item !== '?', isBody)
        if (before === '=' && usesRow(part, names)) {
          if (part.length === 1 && part[0] === this.#row) this.#destructure(items[start - 2])
          for (const name of boundBy(items[start - 2])) names.add(name)
        }
        if (item === ';' || !isSeparator) isResult = false
      }
      start = isSeparator ? at + 1 : at
    }
  }

  /** @param part  an expression without commas, assignments or `?:` outside its brackets */
  #check(part: readonly Item[], after: Item | undefined, names: Set<string>, isResult: boolean, isBody: boolean): void {
    if (part.includes('||') && (isResult || usesRow(part, names))) this.misusedOperator ??= '||'
    for (const [at, item] of part.entries()) {
      const next = part[at + 1] ?? after
      if (typeof item === 'object') {
        const isOperand = isDot(part[at - 2]) && (part[at - 1] === 'and' || part[at - 1] === 'or')
        const isWhole = isResult && part.length === 1
        const isBlock = item.bracket === '{' && !part.includes('function')
        this.#visit(item.items, names, item.bracket === '(' && (isOperand || isWhole), isBody && isBlock)
      } else if ((next === '&&' || next === '?') && this.#isColumn(part, at, names))
        this.misusedOperator ??= next === '?' ? '?:' : next
    }
  }

  #isColumn(part: readonly Item[], at: number, names: ReadonlySet<string>): boolean {
    const first = isDot(part[at - 1]) ? at - 2 : at
    const name = part[first]
    if (!isWord(name) || !names.has(name) || isDot(part[first - 1])) return false
    return first === at ? this.#columnNames.has(name) : name === this.#row
  }
}

const usesRow = (items: readonly Item[], names: ReadonlySet<string>): boolean =>
  items.some((item, at) => {
    if (typeof item === 'object') return usesRow(item.items, names)
    if (isDot(items[at - 1])) return conditionMethod.test(item) && isGroup(items[at + 1], '(')
    return names.has(item)
  })
