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
const declarers: ReadonlySet<Item | undefined> = new Set(['let', 'var', ','])
const wordOperators: ReadonlySet<Item> = new Set(['in', 'instanceof', 'typeof', 'new', 'void', 'await'])
/** Strings have `startsWith` too, so it is not among them. */
const conditionMethod = /^(eq|ne|lte?|gte?|between|in|isNull|isNotNull|like|and|or|not)$/

const isWord = (item: Item | undefined): item is string => typeof item === 'string' && /^[\p{ID_Continue}$]/u.test(item)
const isGroup = (item: Item | undefined, bracket: string): item is Group =>
  typeof item === 'object' && item.bracket === bracket
const isDot = (item: Item | undefined): boolean => item === '.' || item === '?.'
const isEquality = (item: Item | undefined): item is string => typeof item === 'string' && /^[=!]==?$/.test(item)
const isComparison = (item: Item): boolean => isEquality(item) || (typeof item === 'string' && /^[<>]=?$/.test(item))
const isUndefined = (item: Item | undefined): boolean => item === 'undefined' || item === 'void'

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

/** The parts of an expression between the occurrences of an operator. */
function split(items: readonly Item[], operator: string): (readonly Item[])[] {
  const at = items.indexOf(operator)
  return at < 0 ? [items] : [items.slice(0, at), ...split(items.slice(at + 1), operator)]
}

/** Whether a comma operator discards the value that ends at `at`. A minifier moves statements into a `return` that way. */
const isDiscarded = (items: readonly Item[], at: number): boolean =>
  split(items.slice(at), ';')[0]!.slice(0, -1).includes(',')

const without = (names: ReadonlySet<string>, hidden: readonly string[]): Set<string> =>
  new Set([...names].filter(name => !hidden.includes(name)))

/** Where an expression stands. */
interface Place {
  /** The variables that hold the row, or something made from it. */
  readonly names: Set<string>
  /** Its value must be an expression of the query. */
  readonly result: 'condition' | 'expression' | undefined
  /** A `return` here ends the callback itself. */
  readonly isBody: boolean
  readonly isInLoop: boolean
}

export class CallbackSource {
  /** The callback applies `||` to a condition, or tests or compares a column as if it were a plain value. */
  misusedOperator: string | undefined
  /** The columns that it puts into variables or a lookup table, whether or not it then uses them. */
  readonly setAside = new Set<string>()
  /** The variables that hold a column. */
  readonly #columnNames = new Set<Item | undefined>()
  /** The variables that begin without a value. */
  readonly #unset = new Set<Item | undefined>()
  readonly #columns: ReadonlySet<Item | undefined>
  readonly #row: Item | undefined
  readonly #result: Place['result']

  constructor(source: string, columns: readonly string[], result: 'condition' | 'expression') {
    const items = nest(source)
    const arrow = items.indexOf('=>')
    const at = arrow >= 0 ? arrow - 1 : items.findIndex(item => isGroup(item, '('))
    const parameters = items[at]
    this.#columns = new Set(columns)
    this.#result = result
    this.#row = typeof parameters === 'object' ? parameters.items[0] : parameters
    this.#destructure(this.#row)
    const names = new Set(boundBy(this.#row))
    this.#visit(items.slice(arrow >= 0 ? arrow + 1 : at + 1), { names, result, isBody: true, isInLoop: false })
  }

  #destructure(pattern: Item | undefined): void {
    if (!isGroup(pattern, '{')) return
    for (const [column, colon, local] of split(pattern.items, ',')) {
      if (!isWord(column) || !this.#columns.has(column)) continue
      this.setAside.add(column)
      this.#columnNames.add(colon === ':' ? local : column)
    }
  }

  #visit(items: readonly Item[], { names, result, isBody, isInLoop }: Place): void {
    let start = 0
    for (let at = 0; at <= items.length; at++) {
      const item = items[at]
      const isSeparator = item === undefined || separators.has(item)
      if (!isSeparator && !(at > start && endsStatement(items[at - 1]!, item))) continue
      const part = items.slice(start, at)
      const before = items[start - 1]
      if (item === '=>') {
        // The parameters of an inner function hide the outer names.
        ;[names, result, isBody] = [without(names, boundBy(part.at(-1))), undefined, false]
      } else {
        if (before === 'return' && isBody) result = this.#result
        const repeats = isInLoop || isInLoopStatement(items.slice(0, start))
        this.#check(part, item, {
          names,
          result: item === '?' || isDiscarded(items, at) ? undefined : result,
          isBody,
          isInLoop: repeats,
        })
        const isOrAssigned = before === '=' && items[start - 2] === '||' && this.#unset.has(items[start - 3])
        if (isOrAssigned && repeats && usesRow(part, names)) this.misusedOperator ??= '||'
        if (before === '=') this.#assign(items[start - 2], part, names)
        else if (declarers.has(before) && part.length === 1 && item !== '=' && !usesRow(part, names))
          this.#unset.add(part[0])
        if (item === ';' || !isSeparator) result = undefined
      }
      start = isSeparator ? at + 1 : at
    }
  }

  #assign(target: Item | undefined, value: readonly Item[], names: Set<string>): void {
    if (value[0] === 'null' || isUndefined(value[0])) this.#unset.add(target)
    if (!usesRow(value, names)) return
    if (value.length === 1 && value[0] === this.#row) this.#destructure(target)
    else if (value.length === 3 && this.#isColumn(value, names) && !this.#unset.has(target)) {
      this.setAside.add(value[2] as string)
      this.#columnNames.add(target)
    }
    for (const name of boundBy(target)) names.add(name)
  }

  /** @param part  an expression without commas, assignments or `?:` outside its brackets */
  #check(part: readonly Item[], after: Item | undefined, place: Place): void {
    const { names, result, isBody } = place
    if (this.#misusesOr(part, after, place)) this.misusedOperator ??= '||'
    for (const [at, item] of part.entries()) {
      this.misusedOperator ??= this.#testOfColumn(part, at, after, names)
      if (typeof item !== 'object') continue
      const lookup = item.bracket === '(' ? item.items[0] : item
      if (isGroup(lookup, '{') && isGroup(part[at + 1], '[')) {
        for (const [, , ...value] of split(lookup.items, ','))
          if (value.length === 3 && this.#isColumn(value, names)) this.setAside.add(value[2] as string)
      }
      const isOperand = isDot(part[at - 2]) && (part[at - 1] === 'and' || part[at - 1] === 'or')
      const isFunction = item.bracket === '{' && part.includes('function')
      this.#visit(item.items, {
        names: isFunction ? without(names, boundBy(part[at - 1])) : names,
        result: item.bracket !== '(' ? undefined : isOperand ? 'condition' : part.length === 1 ? result : undefined,
        isBody: isBody && item.bracket === '{' && !isFunction,
        isInLoop: place.isInLoop || isLoopHead(part, at - 2),
      })
    }
  }

  /** Only the left operands matter, because `plain || expression` drops nothing. */
  #misusesOr(part: readonly Item[], after: Item | undefined, { names, result, isBody, isInLoop }: Place): boolean {
    const [first, second, third] = part
    // A minifier writes `if (!c) c = …` as `c ||= …` or `c || (c = …)`. In a loop, it keeps only the first condition.
    const assigns = third === undefined ? after === '=' : isGroup(third, '(') && third.items[1] === '='
    if (second === '||' && assigns && this.#unset.has(first)) return (isInLoop || !isBody) && usesRow(part, names)
    return split(part, '||')
      .slice(0, -1)
      .some(operand => {
        const [head, key] = operand
        // For older targets, `f?.(row)` becomes `(f == null ? void 0 : f(row))`.
        const isOptional = isGroup(head, '(')
          ? head.items.some(isUndefined)
          : operand.includes('?.') && !names.has(head as string)
        const isLookup = operand.length === 2 && head === this.#row && isGroup(key, '[')
        if (isOptional || (isLookup && result !== 'condition')) return false
        const isPlain = operand.at(-1) === 'length' || operand.some(isComparison)
        return result !== undefined || (!isPlain && usesRow(operand, names))
      })
  }

  /** @returns the operator that tests or compares a column that ends at `at` */
  #testOfColumn(
    part: readonly Item[],
    at: number,
    after: Item | undefined,
    names: ReadonlySet<string>,
  ): string | undefined {
    const [item, next = after] = [part[at], part[at + 1]]
    const first = isDot(part[at - 1]) ? at - 2 : at
    const before = part[first - 1]
    if (isGroup(item, '(')) {
      if (!this.#isColumn(item.items.slice(item.items[0] === '!' ? 1 : 0), names)) return undefined
      if (before === 'if') return before
      // The brackets of a call.
      if (isWord(before) || typeof before === 'object' || first < at) return undefined
    } else if (isDot(before) || before === 'typeof' || !this.#isColumn(part.slice(first, at + 1), names))
      return undefined
    // In `other === row.name ? a : b`, the operand of `?` is the comparison.
    if (next === '?' && !isEquality(before)) return '?:'
    if ((next === '&&' || next === '??') && !isEquality(before)) return next
    if (isDot(next) || typeof next === 'object') return undefined
    const [operator, other] = isEquality(next) ? [next, part[at + 2]] : [before, part[first - 2]]
    // A program may ask whether the row has this column, or whether a variable holds it.
    const isIdentity =
      isUndefined(other) || part[first - 3] === 'void' || (names.has(other as string) && other !== this.#row)
    return isEquality(operator) && !isIdentity ? operator : undefined
  }

  #isColumn(items: readonly Item[], names: ReadonlySet<string>): boolean {
    const [name, dot, column] = items
    if (!isWord(name) || !names.has(name)) return false
    if (items.length === 1) return this.#columnNames.has(name)
    return items.length === 3 && name === this.#row && isDot(dot) && this.#columns.has(column)
  }
}

const isLoopHead = (items: readonly Item[], at: number): boolean => items[at] === 'for' || items[at] === 'while'

/** Whether the items end inside the body of a loop that has no braces. */
const isInLoopStatement = (items: readonly Item[]): boolean =>
  items.some((_, at) => isLoopHead(items, at) && !isGroup(items[at + 2], '{') && !items.includes(';', at))

const usesRow = (items: readonly Item[], names: ReadonlySet<string>): boolean =>
  items.some((item, at) => {
    if (typeof item === 'object') return usesRow(item.items, names)
    if (isDot(items[at - 1])) return conditionMethod.test(item) && isGroup(items[at + 1], '(')
    const isPropertyName = items[at + 1] === ':' && (at === 0 || items[at - 1] === ',')
    return names.has(item) && !isPropertyName
  })
