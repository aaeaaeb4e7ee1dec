import { utf8 } from '../../../common/encoding/bytes.js'
import type { StoreId } from '../../../common/ids.js'
import { crc32c } from '../../../wire/crc32c.js'
import type { StoreMeta } from '../../../wire/messages.js'

interface Listed {
  readonly stores: readonly StoreMeta[]
  readonly digest: number
}

interface State {
  readonly stores: ReadonlyMap<StoreId, StoreMeta>
  readonly changes: number
}

/** All stores except tombstones, for responses to store heartbeats. A store that has the list's checksum is not sent the list again. */
export class StoreList {
  #known: (Listed & { readonly state: State; readonly changes: number }) | undefined

  of(state: State): Listed {
    if (this.#known?.state === state && this.#known.changes === state.changes) return this.#known
    const stores = [...state.stores.values()].filter(store => store.state !== 'tombstone')
    this.#known = { stores, digest: crc32c(utf8(JSON.stringify(stores))), state, changes: state.changes }
    return this.#known
  }
}
