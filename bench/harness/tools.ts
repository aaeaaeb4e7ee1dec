import { accessSync, constants, existsSync } from 'node:fs'
import { join } from 'node:path'

export const hasCommand = (name: string): boolean =>
  (process.env['PATH'] ?? '').split(':').some(folder => existsSync(join(folder, name)))

/** The programs of TiKV that `folder` lacks. */
export const missingForTikv = (folder: string): string[] =>
  ['pd-server', 'tikv-server'].filter(name => {
    try {
      accessSync(join(folder, name), constants.X_OK)
      return false
    } catch {
      return true
    }
  })
