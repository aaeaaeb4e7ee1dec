/**
 * The registry's table `journal`: the changes of keyspaces and grants that a continuous backup has yet to store.
 *
 * PD cannot reach the backup's location. So it commits each change together with a *step* that describes it, and a store writes the steps
 * to the location before the checkpoint that names the last of them. A key is a step's timestamp. All functions are pure.
 */
import type { Ts } from '../common/ids.js'
import { laterTs, tsZero } from '../common/keys/ts-codec.js'
import { registryTables, type Registry, type RegistryChange, type RegistryTable } from './registry.js'

export interface RegistryStep {
  /** Timestamps are decimal. */
  readonly ts: string
  /** That of the step before it, or 0, or `unloggedTs`. A reader follows these links, and so notices a missing step. */
  readonly previousTs: string
  /** null: the key does not exist. */
  readonly changes: readonly (readonly [
    table: RegistryTable,
    key: string,
    before: string | null,
    after: string | null,
  ])[]
}

/** Beyond this length the oldest steps are dropped, which leaves a hole in the log. A withdrawal must not wait for a backup. */
export const journalLengthMax = 1 << 20

/** Stands for the step before the first if keyspaces or grants existed by then, so that the log does not have their creation. */
export const unloggedTs = 1n as Ts

/** The only key that is not a step's. */
const droppedKey = 'dropped'

/** The last step that was dropped before a store had written it, or 0. The log does not continue an earlier base. */
export const droppedStepTs = (registry: Registry): Ts => BigInt(registry.table('journal').get(droppedKey) ?? 0) as Ts

const stepsOf = (registry: Registry): { readonly ts: Ts; readonly text: string }[] =>
  [...registry.table('journal')]
    .filter(([key]) => key !== droppedKey)
    .map(([key, text]) => ({ ts: BigInt(key) as Ts, text }))

export function lastStepTs(registry: Registry): Ts {
  const isUsed = registry.table('keyspaces').size + registry.table('grants').size > 0
  return stepsOf(registry).reduce((last, { ts }) => laterTs(last, ts), isUsed ? unloggedTs : tsZero)
}

/** As JSON, oldest first. */
export const stepsAfter = (registry: Registry, afterTs: Ts): string[] =>
  stepsOf(registry).flatMap(({ ts, text }) => (ts > afterTs ? [text] : []))

/**
 * The changes of the journal that record `changes`.
 * @param storedTs  the location has the steps up to here
 */
export function journalChanges(
  registry: Registry,
  changes: readonly RegistryChange[],
  { ts, storedTs }: { readonly ts: Ts; readonly storedTs: Ts },
): RegistryChange[] {
  const step: RegistryStep = {
    ts: String(ts),
    previousTs: String(lastStepTs(registry)),
    changes: changes
      .filter(({ table }) => registryTables[table].isBackedUp)
      .map(({ table, key, value }) => [table, key, registry.table(table).get(key) ?? null, value ?? null]),
  }
  if (step.changes.length === 0) return []
  const value = JSON.stringify(step)
  const journal: RegistryChange[] = [{ table: 'journal', key: step.ts, value }]
  let { length } = value
  let droppedTs = tsZero
  for (const earlier of stepsOf(registry).reverse()) {
    length += earlier.text.length
    if (earlier.ts <= storedTs || length > journalLengthMax)
      journal.push({ table: 'journal', key: String(earlier.ts), value: undefined })
    if (earlier.ts > storedTs && length > journalLengthMax) droppedTs = laterTs(droppedTs, earlier.ts)
  }
  if (droppedTs !== tsZero) journal.push({ table: 'journal', key: droppedKey, value: String(droppedTs) })
  return journal
}
