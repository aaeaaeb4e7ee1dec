import type { KeyError } from '../../common/keys/key-error.js'
import { afterKey, type KeyRange } from '../../common/keys/key-range.js'
import { ceilDecoded } from '../../common/encoding/memcomparable.js'
import { Cf, type EngineReader, type ScanPage } from '../../engine/api.js'
import { decodeLock } from '../../mvcc/lock.js'
import type { ReadAt } from '../../mvcc/read.js'
import { Reader } from '../../mvcc/visibility.js'
import { RefusedReadError } from '../../store/api.js'

const page = { rowsMax: 256, bytesMax: 256 << 10, isOnce: true } as const

/** The first locks in a range that block a read, at most one page of them. @throws StorageError */
export async function blockingLocks(engine: EngineReader, at: ReadAt, { start, end }: KeyRange): Promise<KeyError[]> {
  const reader = new Reader(at)
  for (let from = start; ;) {
    const { rows, more, resume } = await new Promise<ScanPage>((resolve, reject) => {
      const pending = engine.scanLater({ cf: Cf.Lock, start: from, end, ...page }, found =>
        found.ok ? resolve(found.value) : reject(found.error),
      )
      if (pending !== undefined) return
      reject(
        new RefusedReadError({
          kind: 'ServerIsBusy',
          reason: 'too many reads are waiting for the disk',
          backoffMs: 20,
        }),
      )
    })
    const errors = rows
      .map(({ key, value }) => reader.meets(ceilDecoded(key), decodeLock(value)))
      .filter(met => typeof met === 'object')
    if (errors.length > 0 || !more) return errors
    from = resume ?? afterKey(rows.at(-1)!.key)
  }
}
