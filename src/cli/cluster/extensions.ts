/** The extensions of `karst cluster`, in the order in which their steps run. */
import type { Extension } from './extension.js'
import { backupExtension } from './services/backup.js'
import { daemonsExtension } from './services/daemons.js'

export const extensions: readonly Extension[] = [daemonsExtension, backupExtension]
