import { PdRefusedError } from '../pd/api.js'
import type { PdClient } from '../pd/api.js'

/**
 * Ends the log backup before an unsafe recovery creates regions. The checkpoint must stop first: once a lost primary key is served
 * again, other regions roll back its transaction's locks and advance, while the log already has the primary's commit.
 * @throws PdUnavailableError; PdRefusedError, also if a PD of release 0.5.0 has a task, which it cannot end
 */
export async function announceRecovery(pd: Pick<PdClient, 'controlLogBackup'>): Promise<void> {
  try {
    await pd.controlLogBackup({ action: 'recover' })
  } catch (error) {
    const kind = error instanceof PdRefusedError ? error.error.kind : undefined
    // A release before 0.5.0 has no log backup.
    if (kind === 'Unimplemented') return
    if (kind !== 'InvalidArgument' || (await pd.controlLogBackup({})).task !== undefined) throw error
  }
}
