import type { PdClient } from '../pd/api.js'

/**
 * Ends the log backup before an unsafe recovery creates regions. The checkpoint must stop first: once a lost primary key is served
 * again, other regions roll back its transaction's locks and advance, while the log already has the primary's commit.
 * @throws PdUnavailableError, PdRefusedError
 */
export async function announceRecovery(pd: Pick<PdClient, 'controlLogBackup'>): Promise<void> {
  await pd.controlLogBackup({ action: 'recover' })
}
