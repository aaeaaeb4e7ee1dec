/** The extensions of `karst cluster`, in the order in which their steps run. */
import { encryptionExtension } from './encryption-checks.js'
import type { Extension } from './extension.js'
import { copyExtension } from './host-copy.js'
import { grantsExtension } from './grants.js'
import { sharedNameExtension } from './migrations/shared-name-steps.js'
import { backupExtension } from './services/backup.js'
import { daemonsExtension } from './services/daemons.js'
import { trustExtension } from './trust-steps.js'

/** Withdrawals come after the services, which install the certificates that replace the withdrawn ones. */
export const extensions: readonly Extension[] = [
  encryptionExtension,
  daemonsExtension,
  backupExtension,
  trustExtension,
  sharedNameExtension,
  grantsExtension,
  copyExtension,
]
