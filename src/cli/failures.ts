import { SetupError } from '#first-use'
import { KarstError } from '../client/errors.js'
import { OutdatedError } from '../common/errors.js'
import { PdRefusedError, PdUnavailableError } from '../pd/api.js'
import { TextFileError } from '../runtime/files/text-file.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import { StartupError } from '../runtime/process/startup-error.js'
import { wrongSecretHint } from '../transport/auth/handshake.js'
import { printJson, printNote } from './output.js'
import { withConnectionFlags } from './pasting.js'

interface Failure {
  readonly code: string
  readonly message: string
  readonly exitCode: number
  readonly details?: Readonly<Record<string, unknown>>
}

/** Maps an expected error to its message and exit code. Any other error is a bug and is reported with its stack. */
export function failureOf(error: unknown): Failure {
  if (error instanceof CommandError) {
    const { code, message, exitCode, details } = error
    return { code, message, exitCode, ...(details && { details }) }
  }
  if (error instanceof KarstError) {
    const exitCode = error.isUndetermined ? exitCodes.undetermined : exitCodes.failed
    const details = Object.fromEntries(Object.entries(error).filter(([name]) => name !== 'code' && name !== 'name'))
    return { code: error.code, message: error.message, exitCode, details }
  }
  if (error instanceof PdUnavailableError) {
    const isSecretWrong = error.refusal === 'WrongSecret'
    const summary = isSecretWrong
      ? `cannot authenticate with PD: ${wrongSecretHint}`
      : `PD is unavailable (${error.message})`
    const advice = isSecretWrong
      ? ''
      : '. Check --pd and that the cluster is running. `karst playground` starts a local one.'
    return { code: 'PdUnavailable', message: summary + advice, exitCode: exitCodes.failed, details: { summary } }
  }
  if (error instanceof PdRefusedError) {
    return { code: error.error.kind, message: error.message, exitCode: exitCodes.failed, details: { ...error.error } }
  }
  if (error instanceof StartupError) {
    return {
      code: error.code,
      message: error.message,
      exitCode: error.code === 'config' ? exitCodes.usage : exitCodes.failed,
    }
  }
  if (error instanceof TextFileError) return { code: 'Usage', message: error.message, exitCode: exitCodes.usage }
  if (error instanceof SetupError) return { code: error.code, message: error.message, exitCode: exitCodes.failed }
  if (error instanceof OutdatedError) return { code: 'Outdated', message: error.message, exitCode: exitCodes.failed }
  const { code: errno } = error as NodeJS.ErrnoException
  if (errno === 'EMFILE' || errno === 'ENFILE') {
    const message = 'too many open files: raise the limit with `ulimit -n 65536`, or LimitNOFILE= in the systemd unit'
    return { code: 'openFiles', message, exitCode: exitCodes.failed }
  }
  const bug = error instanceof Error ? (error.stack ?? error.message) : String(error)
  return { code: 'Internal', message: `internal error (this is a bug in karst): ${bug}`, exitCode: exitCodes.failed }
}

/** Prints a failure as JSON on stdout or as one line on stderr, and returns the exit code. */
export function reportFailure(error: unknown, isJson: boolean): number {
  const { code, message, exitCode, details } = failureOf(error)
  if (isJson) printJson({ error: { code, message, ...(details && { details }) } })
  else printNote(withConnectionFlags(message))
  return exitCode
}
