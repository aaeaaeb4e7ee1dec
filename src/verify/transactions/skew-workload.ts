import type { Random } from '../../common/env.js'
import { commitModes, type TxnSource } from './api.js'
import { listOf, outcomeOf, run, some, type Micro, type TxnHistory, type Workload } from './workloads.js'

/** How the writers of a group use its keys. */
const kinds = [
  /** Each writer reads all keys and writes one, so two may miss each other. That is write skew, which snapshot isolation allows. */
  'looking',
  /** Each writer locks the keys that it reads, so none may miss another's write. */
  'locking',
  /** Writers do not read. Two readers must not disagree about the order of the writes, which would be a long fork. */
  'blind',
] as const

const keysInGroup = 4
/** One writer for each key, and as many readers. */
const actsInGroup = 2 * keysInGroup
const groupsReadLast = 250

/** Concurrent transactions on small groups of keys, each of which is written once. */
export class SkewWorkload implements Workload {
  #acts = 0

  constructor(
    readonly random: Random,
    readonly history: TxnHistory,
    readonly keyOf: (group: number, at: number) => string,
  ) {}

  #keys(group: number): string[] {
    return Array.from({ length: keysInGroup }, (_, at) => this.keyOf(group, at))
  }

  async act(source: TxnSource): Promise<void> {
    const element = ++this.#acts
    const group = Math.floor((element - 1) / actsInGroup)
    const turn = (element - 1) % actsInGroup
    const keys = this.#keys(group)
    const own = turn % 2 === 0 ? keys[turn / 2] : undefined
    const kind = own === undefined ? 'looking' : kinds[group % kinds.length]!
    const isPessimistic = kind === 'locking'
    const readKeys = kind === 'blind' ? [] : keys
    const microsOf = (found: ReadonlyMap<string, readonly number[]>): Micro[] => [
      ...readKeys.map((key): Micro => [isPessimistic ? 'rl' : 'r', key, found.get(key) ?? null]),
      ...(own === undefined ? [] : [['append', own, element] as const]),
    ]
    const end = this.history.invoke('txn', microsOf(new Map()), isPessimistic ? { pessimistic: true } : undefined)
    const found = new Map<string, readonly number[]>()
    const done = await run(source, { isPessimistic, mode: some(this.random, commitModes) }, async txn => {
      if (isPessimistic) for (const key of readKeys) found.set(key, listOf(await txn.getForUpdate(key)))
      else if (readKeys.length > 0) {
        const values = await txn.get(readKeys)
        for (const key of readKeys) found.set(key, listOf(values.get(key)))
      }
      if (own === undefined) return undefined
      txn.put(own, String(element))
      return await txn.commit()
    })
    end(...outcomeOf(done, microsOf(found)))
  }

  async readAll(source: TxnSource): Promise<boolean> {
    const groups = Math.ceil(this.#acts / actsInGroup)
    const from = Math.max(0, groups - groupsReadLast)
    const keys = Array.from({ length: groups - from }, (_, at) => this.#keys(from + at)).flat()
    const end = this.history.invoke(
      'txn',
      keys.map(key => ['r', key, null]),
    )
    const done = await run(source, { isPessimistic: false, mode: '2pc' }, txn => txn.get(keys))
    end(
      ...outcomeOf(
        done && { txn: done.txn, value: undefined },
        keys.map(key => ['r', key, listOf(done?.value.get(key))]),
      ),
    )
    return done !== undefined
  }
}
