import type { RawClient } from '../../../src/client/raw-client.js'
import { checkResult } from './model.js'
import { numbersIn, type RawStep } from './plan.js'
import { bodyOf, textOf } from './rows.js'

/** Raw keys and their model. Their gets go through the engine's row cache. */
export class RawKeys {
  readonly #values = new Map<string, string>()

  constructor(
    readonly client: RawClient,
    readonly prefix: string,
  ) {}

  /** @throws Error if a read differs from the model */
  async run(step: RawStep): Promise<void> {
    const { client } = this
    const keyOf = (number: number): string => `${this.prefix}/${String(number).padStart(5, '0')}`
    const keys = numbersIn(step.keys).map(keyOf)
    const range = { start: keyOf(step.keys[0]), end: keyOf(step.keys[1]) }
    if (step.op === 'raw-put') {
      const pairs = keys.map((key, at) => ({ key, value: bodyOf(step.keys[0] + at, step.contents) }))
      await Promise.all(pairs.map(({ key, value }) => client.put(key, value)))
      for (const { key, value } of pairs) this.#values.set(key, value)
    } else if (step.op === 'raw-delete') {
      await (step.asRange ? client.deleteRange(range) : client.batchDelete(keys))
      for (const key of keys) this.#values.delete(key)
    } else if (step.how === 'get' || step.how === 'batch-get') {
      const values = await (step.how === 'get' ? Promise.all(keys.map(key => client.get(key))) : client.batchGet(keys))
      checkResult(
        values.map(value => [value === undefined ? null : textOf(value)]),
        keys.map(key => [this.#values.get(key) ?? null]),
      )
    } else {
      const rows = await client[step.how === 'scan' ? 'scan' : 'reverseScan'](range).toArray()
      const pairs = keys.filter(key => this.#values.has(key)).map(key => [key, this.#values.get(key)!])
      checkResult(
        rows.map(({ key, value }) => [textOf(key), textOf(value)]),
        step.how === 'scan' ? pairs : pairs.reverse(),
      )
    }
  }
}
