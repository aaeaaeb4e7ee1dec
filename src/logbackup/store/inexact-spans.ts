/** Finds the points at which the log may have a row before its ingest (docs/design/log-backup.md#ingests). */
import type { Ts } from '../../common/ids.js'
import { intersection, type KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsMax } from '../../common/keys/ts-codec.js'
import { isOpen, lastBeginningOf, laterIngestsOf, type IngestedRange } from '../../meta/files/ingest-history.js'
import { keyspaceIdOf, keyspaceRanges } from '../../meta/keyspaces.js'
import type { LoggedChange } from '../format/entries.js'

/** At a point from `fromTs` to before `untilTs`, these engine keys may have rows of a later ingest. */
export interface InexactSpan extends KeyRange {
  readonly fromTs: Ts
  readonly untilTs: Ts
}

/** Belongs to one subscription. It reports one span for each ingested range and keyspace, and not one for each row. */
export class InexactSpans {
  /** The earliest reported `fromTs`, by keyspace. */
  readonly #reported = new WeakMap<IngestedRange, Map<number | undefined, Ts>>()

  /**
   * The new spans for a version that is logged at `ts`.
   * @param sinceTs  the earliest timestamp at which the other versions of the same read are logged
   */
  of(ingests: readonly IngestedRange[], version: LoggedChange, ts: Ts, sinceTs: Ts): InexactSpan[] {
    return laterIngestsOf(ingests, version, ts).flatMap(ingest => {
      const id = keyspaceIdOf(version.key)
      const fromTs = laterTs(sinceTs, ingest.oldestTs)
      const reported = this.#reported.get(ingest) ?? new Map<number | undefined, Ts>()
      if ((reported.get(id) ?? tsMax) <= fromTs) return []
      this.#reported.set(ingest, reported.set(id, fromTs))
      // A coalesced range may span the keyspaces of other tenants.
      const { start, end } = (id === undefined ? undefined : intersection(ingest, keyspaceRanges(id)[1])) ?? ingest
      return { start, end, fromTs, untilTs: isOpen(ingest) ? lastBeginningOf(ingest) : ingest.ingestedTs }
    })
  }
}
