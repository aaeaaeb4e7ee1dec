import { OracleFailure } from '../failure.js'

const file = 'sim/cluster/times.ts'

/** Checks that timestamps are unique, and greater than all that were issued before the request started. */
export class Times {
  highest = 0n
  #count = 0
  readonly #taken: { readonly first: bigint; readonly last: bigint }[] = []

  get count(): number {
    return this.#count
  }

  granted(first: bigint, count: number, above: bigint): void {
    const last = first + BigInt(count) - 1n
    const rule = 'timestamps grow, and none is given out twice'
    if (first <= above) {
      throw new OracleFailure(
        rule,
        file,
        `got ${describe(first)}, but ${describe(above)} was issued before this request started`,
      )
    }
    const twin = this.#taken.find(range => first <= range.last && last >= range.first)
    if (twin !== undefined)
      throw new OracleFailure(rule, file, `${describe(first)} … ${describe(last)} was already issued`)
    this.#taken.push({ first, last })
    this.#count++
    if (last > this.highest) this.highest = last
  }
}

const describe = (ts: bigint): string => `${ts >> 18n}:${ts & 0x3ffffn}`
