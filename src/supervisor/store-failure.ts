/** Rewords a store's error for the operator of a node. */
import { StorageError } from '../common/errors.js'
import { startupErrorOf } from '../runtime/files/folder-errors.js'
import { reasonOf } from '../server/process/run-node.js'
import { DataDirError, StartupError } from '../runtime/process/startup-error.js'
import { RevertedStoreError } from '../server/store/reverted-store-error.js'
import { OutdatedCopyError } from '../server/store/store-join.js'
import type { StoreFailure } from './messages.js'

/** @param storeId  0: not known */
export function storeFailureOf(thrown: unknown, folder: string, storeId: number): StoreFailure {
  if (thrown instanceof StorageError) return { code: 'crashed', message: `${folder}: ${reasonOf(thrown)}` }
  const error = startupErrorOf(thrown, folder)
  if (!(error instanceof StartupError)) return { code: 'crashed', message: reasonOf(error) }
  // A folder that the system refuses, such as a read-only one, is a failure of the disk and not a mistake of the operator's.
  const isUnusable = error.code === 'dataDirForeign' && error.cause !== undefined
  const isOldCopy = error instanceof OutdatedCopyError || error instanceof RevertedStoreError
  const code = isUnusable || isOldCopy ? 'dataDirDamaged' : error.code
  if (!(error instanceof DataDirError)) return { code, message: error.message }
  const advice: Partial<Record<string, string>> = {
    dataDirDamaged:
      `If the data cannot be restored, run \`karst ctl store offline ${storeId || 'ID'}\`: the node then continues without this store, ` +
      'and --stores adds a new one.',
    dataDirInUse: 'Stop that process.',
    storeRefused: `Move ${folder} away: the node then runs its other stores.`,
  }
  return { code, message: `${error.fault} ${advice[code] ?? ''}`.trimEnd() }
}
