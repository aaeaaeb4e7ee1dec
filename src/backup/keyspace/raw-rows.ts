/** The raw rows of a keyspace that is replaced. They are not in the log, so no point after the base has any of its own. */
import { RawClient } from '../../client/raw-client.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { RawChoice } from '../../meta/keyspace-restores.js'
import { inKeyspace, keyspaceRanges, keyspacesOf, type Keyspace } from '../../meta/keyspaces.js'
import { rawSourceOf } from '../../meta/restore-machine.js'
import type { ClusterLink } from '../cluster-link.js'
import { firstKeyIn } from '../contents.js'
import { drainRestores } from '../drain.js'
import { BackupError } from '../errors.js'
import { writeRows } from '../ingest-file.js'
import { timeText } from '../points/intervals.js'
import { oldNodesError, releasesOf } from '../migrations/old-nodes.js'
import { fetchRegistry } from '../registry.js'
import { Tasks, type WorkOptions } from '../tasks.js'
import type { Claim } from './claim.js'
import type { Source } from './source.js'

const hasRawRows = async (link: ClusterLink, id: number): Promise<boolean> =>
  (await firstKeyIn(link, 'raw', keyspaceRanges(id)[0])) !== undefined

const baseTimeOf = ({ backup }: Source): string => timeText(BigInt(backup.manifest.ts) as Ts)

/** Refuses a replacement whose raw rows would be of another time than its other rows, unless the operator has chosen them. */
export async function checkRawChoice(
  link: ClusterLink,
  source: Source,
  holder: Keyspace | undefined,
  raw: RawChoice | undefined,
): Promise<void> {
  const { name } = source.keyspace
  const refusal = (text: string): BackupError => new BackupError('TargetMismatch', text)
  if (raw === 'present') {
    if (holder === undefined)
      throw refusal(
        `the cluster has no keyspace "${name}", so it has no present raw rows. Pass --raw base or --raw none`,
      )
    const releases = await releasesOf(link)
    if (releases.old.length > 0) throw oldNodesError(releases, 'cannot keep the present raw rows')
  }
  if (raw !== undefined || source.log === undefined) return
  if (source.contents.raw.length === 0 && (holder === undefined || !(await hasRawRows(link, holder.id)))) return
  throw refusal(
    `keyspace "${name}" has raw rows, which are not in the log, so they cannot be restored to this point. Nothing was written. Choose ` +
      'with --raw present (keep those of now, and close the keyspace while they are copied), ' +
      `--raw base (go back to those of ${baseTimeOf(source)}) or --raw none`,
  )
}

export function rawNotes(source: Source, raw: RawChoice | undefined): string[] {
  const { log, keyspace, registryAt } = source
  if (raw === 'present') return ['the keyspace keeps its present raw rows, and is closed while they are copied']
  if (raw === 'none') return ['the keyspace gets no raw rows']
  if (log === undefined) return []
  const time = baseTimeOf(source)
  return [
    registryAt.removed.has(keyspace.id)
      ? `raw rows are not in the log, and keyspace "${keyspace.name}" was itself restored after the base of ${time}: it gets none`
      : `raw rows are not in the log: the keyspace gets those of the base backup, from ${time}`,
  ]
}

/** Deletes the copy of an interrupted command, which is out of date. Call it before this command writes. */
export async function dropCopiedRaw(link: ClusterLink, claim: Claim): Promise<void> {
  while (await hasRawRows(link, claim.id)) {
    await new RawClient(link.router, claim.id, link.timeoutMs).deleteRange({ all: true }, { retryUndetermined: true })
    // A delayed attempt of that deletion must not hit the new copy.
    await claim.renew()
  }
}

/**
 * Disables the keyspace that has the name, copies its raw rows with their expiry times, and seals the claim. PD moves the name only if that
 * keyspace has stayed disabled since.
 * @param link  marks its requests with the claim's run
 * @returns the number of rows
 */
export async function copyPresentRaw(link: ClusterLink, claim: Claim, options: WorkOptions): Promise<number> {
  const { id, name } = claim.record
  await claim.closeHolder()
  const holder = keyspacesOf(await fetchRegistry(link)).byName(name)
  if (holder === undefined || holder.state === 'enabled')
    throw new BackupError('TargetMismatch', `keyspace "${name}" was enabled or removed before its raw rows were copied`)
  const [range] = keyspaceRanges(holder.id)
  // This also waits for the writes that the stores had accepted from its clients.
  await drainRestores(link, [range])
  const tasks = new Tasks(options, 0)
  let count = 0
  for await (const { rows } of link.rawPages(range)) {
    const moved = rows.map(({ key, value }) => ({ key: inKeyspace(key, id), value }))
    await writeRows({ link, tasks, commitTs: tsZero }, 'raw', PackedRows.of(moved))
    count += rows.length
  }
  await claim.seal({ rawFrom: rawSourceOf(holder) }, count > 0)
  return count
}
