import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { lossConsentFile } from '../runtime/files/loss-consent-file.js'

/** The operator's consent to one start of a store or PD member that may be an earlier copy of itself. */
export interface LossConsent {
  /** Call it when the node has recorded the consent. */
  use(): void
}

/** @param hasFlag  whether the node was started with `--accept-data-loss` */
export function lossConsentOf(folder: string | undefined, hasFlag: boolean): LossConsent | undefined {
  const path = folder === undefined ? undefined : join(folder, lossConsentFile)
  if (path !== undefined && existsSync(path)) return { use: () => rmSync(path, { force: true }) }
  return hasFlag ? { use: () => {} } : undefined
}
