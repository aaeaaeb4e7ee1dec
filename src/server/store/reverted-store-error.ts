import type { StoreId } from '../../common/ids.js'
import { howToReplace } from '../../datadir/store-identity.js'
import { DataDirError } from '../../runtime/process/startup-error.js'

/** The store is an earlier copy of itself, and lacks votes and writes that it has acknowledged. */
export class RevertedStoreError extends DataDirError {
  constructor(id: StoreId, evidence: string) {
    super(
      'storeRefused',
      `store ${id} is an earlier copy of itself, as after a snapshot of its machine or disk was restored: ${evidence}. ` +
        'It has forgotten votes and writes that it acknowledged. Put its newest folder back. If the whole cluster was put back ' +
        'to a copy, start it once with --accept-data-loss, which gives up those writes.',
      howToReplace(id),
    )
  }
}
