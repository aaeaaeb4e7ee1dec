import { errorJson } from '../../common/error-json.js'

/** The `code` of a StartupError: why a node cannot start or continue. It also determines the process's exit code. */
export type StartupCode =
  | 'dataDirInUse'
  | 'dataDirForeign'
  | 'dataDirDamaged'
  | 'dataDirFull'
  | 'clusterMismatch'
  | 'clusterTooOld'
  | 'storeTombstone'
  | 'storeRefused'
  | 'memberRefused'
  | 'stopped'
  | 'addressInUse'
  | 'config'
  | 'pdUnavailable'
  | 'notSettled'
  | 'openFiles'
  | 'dataDirTooNew'
  | 'tidb'
  | 'dataDirMissing'
  | 'storeFailed'
  | 'encryptionKey'

export class StartupError extends Error {
  override readonly name = 'StartupError'
  constructor(
    readonly code: StartupCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options)
  }

  toJSON(): Record<string, unknown> {
    return errorJson(this)
  }
}

/** An error whose advice is to use another `--data-dir`. That suits a plain store only: a node would abandon its other stores. */
export class DataDirError extends StartupError {
  constructor(
    code: StartupCode,
    /** The message without the advice. */
    readonly fault: string,
    advice: string,
    options?: ErrorOptions,
  ) {
    super(code, `${fault} ${advice}`, options)
  }
}
