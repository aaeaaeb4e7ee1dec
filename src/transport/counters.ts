/** Counters by metric name, in the form that server/metrics expects: counter names end in `_total`, and labels are part of the name. */
// Hot path: measure changes with bench put.
export class Counters {
  readonly #cells = new Map<string, { value: number }>()

  constructor(...names: readonly string[]) {
    for (const name of names) this.#cells.set(name, { value: 0 })
  }

  add(name: string, by = 1): void {
    const cell = this.#cells.get(name)
    if (cell === undefined) this.#cells.set(name, { value: by })
    else cell.value += by
  }

  read(): Record<string, number> {
    return Object.fromEntries(Array.from(this.#cells, ([name, { value }]) => [name, value]))
  }
}
