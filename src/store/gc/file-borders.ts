import { PackedKeys } from '../../common/encoding/packed-keys.js'
import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Engine } from '../../engine/api.js'
import type { RegionTable } from '../context/region-table.js'

/** Keeps the engine informed of the borders of the store's regions, so that most files hold rows of one region and leave with it. */
export class FileBorders {
  readonly #engine: Pick<Engine, 'cutFilesAt'>
  readonly #table: RegionTable
  #changesSent = 0

  constructor(engine: Pick<Engine, 'cutFilesAt'>, table: RegionTable) {
    this.#engine = engine
    this.#table = table
  }

  run(): void {
    if (this.#engine.cutFilesAt === undefined || this.#table.changes === this.#changesSent) return
    this.#changesSent = this.#table.changes
    const borders: Uint8Array[] = []
    for (const { startKey, endKey } of this.#table.overlapping(emptyBytes, emptyBytes)) {
      if (compareBytes(startKey, borders.at(-1) ?? emptyBytes) > 0) borders.push(startKey)
      if (endKey.length > 0) borders.push(endKey)
    }
    this.#engine.cutFilesAt(PackedKeys.of(borders))
  }
}
