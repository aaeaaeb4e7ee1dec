import type { Random } from '../../src/common/env.js'
import type { TxnLine } from '../../src/verify/isolation/history.js'

/** What a store may do wrong: a checker of its histories must see it. */
export const storeBugs = [
  'no conflict check',
  'old snapshot',
  'keys become visible one by one',
  'dirty reads',
  'commits get lost',
  'said to have failed',
] as const
export type StoreBug = (typeof storeBugs)[number]

interface Version {
  readonly at: number
  readonly list: readonly number[]
  readonly txn: number
}
interface Running {
  readonly process: number
  readonly snapshot: number
  readonly keys: readonly string[]
  readonly reads: Map<string, readonly number[]>
  readonly appends: Map<string, number>
  left: readonly string[]
}

const keys = ['x', 'y', 'z']

/** Clients of a store in memory that has snapshots and refuses who comes second, with their steps interleaved at random. */
export function appendHistory(random: Random, bug: StoreBug | undefined): TxnLine[] {
  const versions = new Map<string, Version[]>(keys.map(key => [key, []]))
  const late: { readonly key: string; readonly version: Version }[] = []
  const lines: TxnLine[] = []
  const running: Running[] = []
  let clock = 0
  let process = 0
  let element = 0
  const micros = ({ keys: all, reads, appends }: Running): unknown[] =>
    all.flatMap(key => [
      ['r', key, reads.get(key) ?? null],
      ...(appends.has(key) ? [['append', key, appends.get(key)]] : []),
    ])

  const begin = (): void => {
    const count = 1 + random.below(keys.length)
    const chosen = keys.filter((_key, at) => (at + process) % keys.length < count)
    const isOld = bug === 'old snapshot' && random.below(8) === 0
    const txn: Running = {
      process: process++,
      snapshot: isOld ? Math.max(0, clock - 3) : clock,
      keys: chosen,
      reads: new Map(),
      appends: new Map(chosen.filter(() => random.below(2) === 0).map(key => [key, ++element])),
      left: chosen,
    }
    running.push(txn)
    lines.push({ process: txn.process, type: 'invoke', f: 'txn', value: micros(txn) })
  }
  const read = (txn: Running): void => {
    const [key, ...left] = txn.left
    txn.left = left
    const seen = versions.get(key!)!.findLast(({ at }) => at <= txn.snapshot)?.list ?? []
    const isDirty = bug === 'dirty reads' && random.below(8) === 0
    const dirty = isDirty
      ? running.find(other => other !== txn && other.reads.has(key!) && other.appends.has(key!))
      : undefined
    txn.reads.set(key!, dirty === undefined ? seen : [...dirty.reads.get(key!)!, dirty.appends.get(key!)!])
  }
  const end = (txn: Running): void => {
    running.splice(running.indexOf(txn), 1)
    const isBeaten = [...txn.appends.keys()].some(
      key => (versions.get(key)!.at(-1)?.at ?? 0) > txn.snapshot || late.some(one => one.key === key),
    )
    const isRefused = isBeaten && !(bug === 'no conflict check' && random.below(4) === 0)
    const at = ++clock
    const isLost = bug === 'commits get lost' && random.below(15) === 0
    if (!isRefused && !isLost) {
      for (const [key, value] of txn.appends) {
        const newest = bug === 'no conflict check' ? (versions.get(key)!.at(-1)?.list ?? []) : txn.reads.get(key)!
        const version = { at, list: [...newest, value], txn: txn.process }
        if (bug === 'keys become visible one by one' && txn.appends.size > 1 && random.below(3) === 0)
          late.push({ key, version })
        else versions.get(key)!.push(version)
      }
    }
    const isLie = bug === 'said to have failed' && random.below(10) === 0
    const isOpen = random.below(12) === 0
    lines.push({
      process: txn.process,
      type: isRefused || isLie ? 'fail' : isOpen ? 'info' : 'ok',
      f: 'txn',
      value: micros(txn),
    })
  }

  for (let steps = 0; steps < 600 || running.length > 0; steps++) {
    if (late.length > 0 && random.below(12) === 0) {
      const { key, version } = late.shift()!
      versions.get(key)!.push({ ...version, at: ++clock })
    }
    const txn = running[random.below(running.length)]
    if (steps < 600 && (txn === undefined || (running.length < 5 && random.below(3) === 0))) begin()
    else if (txn !== undefined && txn.left.length > 0) read(txn)
    else if (txn !== undefined) end(txn)
  }
  const last: Running = { process, snapshot: Infinity, keys, reads: new Map(), appends: new Map(), left: keys }
  lines.push({ process, type: 'invoke', f: 'txn', value: micros(last) })
  while (last.left.length > 0) read(last)
  lines.push({ process, type: 'ok', f: 'txn', value: micros(last) })
  return lines
}
