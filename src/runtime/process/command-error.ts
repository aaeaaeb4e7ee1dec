/** The exit codes of the CLI. `undetermined` means that a write may or may not have been applied. */
export const exitCodes = { ok: 0, failed: 1, usage: 2, undetermined: 3 } as const

/** Ends a command with a message and a machine-readable code. No stack is printed. */
export class CommandError extends Error {
  override readonly name = 'CommandError'
  constructor(
    readonly code: string,
    message: string,
    readonly exitCode: number = exitCodes.failed,
    readonly details?: Readonly<Record<string, unknown>>,
  ) {
    super(message)
  }
}

export const usageError = (message: string): CommandError => new CommandError('Usage', message, exitCodes.usage)
