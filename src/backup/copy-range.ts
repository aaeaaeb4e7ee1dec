/** Copies a range into files through the command, for stores that cannot write to the location. */
import { compareBytes, copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { ClusterLink, Page } from './cluster-link.js'
import { BackupError } from './errors.js'
import { FileWriter, type BackupFolder, type Part } from './format.js'
import { addKey, emptyDigest } from './key-digest.js'
import type { Tasks } from './tasks.js'

export interface Copy {
  readonly link: ClusterLink
  readonly folder: BackupFolder
  readonly tasks: Tasks
  readonly ts: Ts
}

export async function copyRaw({ link, folder, tasks }: Copy, range: KeyRange): Promise<Part> {
  const writer = new FileWriter(folder, 'raw')
  for await (const { rows, bytes } of link.rawPages(range)) {
    await writer.add(rows)
    await tasks.pace(bytes)
  }
  return { files: await writer.finish(), digest: emptyDigest(), baseDigest: emptyDigest() }
}

export async function copyAll({ link, folder, tasks, ts }: Copy, range: KeyRange): Promise<Part> {
  const writer = new FileWriter(folder, 'put')
  const digest = emptyDigest()
  for await (const { rows, commitTs, bytes } of link.txnPages(range, ts, { needCommitTs: true })) {
    for (const [at, { key }] of rows.entries()) addKey(digest, key, commitTs[at])
    await writer.add(rows)
    await tasks.pace(bytes)
  }
  return { files: await writer.finish(), digest, baseDigest: emptyDigest() }
}

/** Compares the keys at both timestamps, and reads the values of those that were committed in between. */
export async function copyChanges({ link, folder, tasks, ts }: Copy, range: KeyRange, baseTs: Ts): Promise<Part> {
  const puts = new FileWriter(folder, 'put')
  const deletes = new FileWriter(folder, 'delete')
  const digest = emptyDigest()
  const baseDigest = emptyDigest()
  const basePages = link.txnPages(range, baseTs, { keysOnly: true, needCommitTs: true })
  let base: Page = { rows: [], commitTs: [], bytes: 0 }
  let baseAt = 0
  // Advances the base's scan up to a key that exists at `ts`, or to its end. What it passes on the way was deleted.
  const passBase = async (until: Uint8Array | undefined): Promise<void> => {
    for (;;) {
      const key = base.rows[baseAt]?.key
      if (key === undefined) {
        const page = await basePages.next()
        if (page.done === true) return
        base = page.value
        baseAt = 0
        await tasks.pace(page.value.bytes)
        continue
      }
      const order = until === undefined ? -1 : compareBytes(key, until)
      if (order > 0) return
      addKey(baseDigest, key, base.commitTs[baseAt])
      baseAt++
      if (order === 0) return
      // Copy the key, so that a few rows do not keep many pages alive.
      await deletes.add([{ key: copyBytes(key), value: emptyBytes }])
    }
  }
  for await (const { rows, commitTs, bytes } of link.txnPages(range, ts, { keysOnly: true, needCommitTs: true })) {
    for (const [at, { key }] of rows.entries()) {
      addKey(digest, key, commitTs[at])
      await passBase(key)
    }
    const changed = rows.flatMap(({ key }, at) => (commitTs[at]! > baseTs ? [copyBytes(key)] : []))
    let found = 0
    for await (const values of link.txnRows(changed, ts)) {
      found += values.rows.length
      await puts.add(values.rows)
      await tasks.pace(values.bytes)
    }
    // Fail if a changed row is missing, because the digest would count keys that the backup does not hold.
    if (found < changed.length) {
      throw new BackupError(
        'BaseUnusable',
        'keys were destroyed outside transactions while they were being read. Run the command again',
      )
    }
    await tasks.pace(bytes)
  }
  await passBase(undefined)
  return { files: [...(await puts.finish()), ...(await deletes.finish())], digest, baseDigest }
}
