/**
 * Replays a range of a log for a target that gives each write a new timestamp, so that the last write of a key wins. Unlike a replay at
 * the source's timestamps, it needs no pause of GC.
 *
 * The files overlap in time, so a round can have an older change of a key than an earlier round had. The replay therefore remembers
 * the written keys whose timestamps the remaining files reach back to. If those become many, as in a huge transaction, it leaves the keys
 * above them to another pass over the files. If they still become too many, it also leaves their upper half, which is written again.
 */
import { textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import type { Destructions } from './destructions.js'
import { replayLog, type LogInterval, type ReplayPorts } from './replay.js'

export interface OrderedPorts extends Pick<ReplayPorts, 'write' | 'limits' | 'onRead'> {
  /** @param doneTs  a replay from this timestamp finishes the work, whatever else has been written */
  readonly onRound: (progress: { readonly files: number; readonly doneTs: Ts }) => Promise<void>
  readonly rememberedMax?: number | undefined
}

/** Engine keys as `textKey` returns them. The changes up to `doneTs` are written, or superseded by later ones. */
interface Pass {
  readonly start: string
  end: string
  doneTs: Ts
}

const bytesOf = (text: string): Uint8Array => Uint8Array.from(text, letter => letter.charCodeAt(0))

/** @returns the number of changes that it wrote @throws BackupError, and whatever the ports throw */
export async function replayInOrder(
  interval: LogInterval,
  destructions: Destructions,
  range: KeyRange,
  { write, onRound, onRead, limits, rememberedMax = 1_000_000 }: OrderedPorts,
): Promise<number> {
  const waiting: Pass[] = [{ start: textKey(range.start), end: textKey(range.end), doneTs: interval.baseTs }]
  let count = 0
  const run = async (pass: Pass): Promise<void> => {
    const written = new Map<string, Ts>()
    const isWanted = (key: string): boolean => key >= pass.start && key < pass.end
    const { end } = pass
    const leaveFrom = (start: string): void => {
      if (start >= pass.end) return
      waiting.push({ ...pass, start })
      pass.end = start
    }
    const halve = (): void => {
      const upper = [...written.keys()].sort().slice(written.size >> 1)
      for (const key of upper) written.delete(key)
      leaveFrom(upper[0]!)
    }
    await replayLog({ ...interval, baseTs: pass.doneTs }, destructions, {
      wanted: () => ({ start: bytesOf(pass.start), end: bytesOf(pass.end) }),
      onRead,
      write: async round => {
        const due = round.filter(({ key, commitTs }) => {
          const text = textKey(key)
          const isDue = isWanted(text) && commitTs > (written.get(text) ?? tsZero)
          if (isDue) written.set(text, commitTs)
          return isDue
        })
        count += due.length
        if (due.length > 0) await write(due)
      },
      onRound: ({ files, nextTs }) => {
        pass.doneTs = nextTs === undefined ? interval.toTs : laterTs(pass.doneTs, tsPrevious(nextTs))
        for (const [key, commitTs] of written) if (commitTs <= pass.doneTs) written.delete(key)
        while (written.size > rememberedMax) halve()
        if (pass.end === end && nextTs !== undefined && written.size > rememberedMax / 2)
          leaveFrom(`${[...written.keys()].reduce((last, key) => (key > last ? key : last))}\0`)
        return onRound({ files, doneTs: (waiting[0] ?? pass).doneTs })
      },
      ...(limits && { limits }),
    })
  }
  // The passes are added in the order of their `doneTs`, and the last runs first. So the first has the lowest.
  for (let pass; (pass = waiting.pop()) !== undefined;) await run(pass)
  return count
}
