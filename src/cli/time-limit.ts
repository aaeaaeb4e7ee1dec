import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { CommandError } from '../runtime/process/command-error.js'

export const timeoutHelp = 'time limit for the whole command; without this flag, each request gets 10s'

/** The command's time limit. It is module state because a process runs only one command. */
let limit: { readonly timeoutMs: number; readonly endMs: number } | undefined

/** Whether --timeout was given, before or after the subcommand's name. */
export function hasTimeout(command: Command): boolean {
  return command.getOptionValueSource('timeout') === 'cli' || (command.parent !== null && hasTimeout(command.parent))
}

export function startTimeLimit(timeoutMs: number): void {
  limit = { timeoutMs, endMs: performance.now() + timeoutMs }
}

/** The time until the command's deadline; Infinity if it has none. */
export const timeLeftMs = (): number =>
  limit === undefined ? Infinity : Math.max(0, Math.floor(limit.endMs - performance.now()))

/** @param reason  what the command was waiting for */
export function timeoutError(reason = ''): CommandError {
  return new CommandError(
    'Timeout',
    `not done within --timeout ${limit?.timeoutMs} ms${reason && `: ${reason}`}. ` +
      'A change that was already requested may still take effect; check, or try again with a longer --timeout',
  )
}

/** Waits between two attempts. @throws CommandError when the command's time runs out meanwhile */
export async function pause(ms: number, reason = ''): Promise<void> {
  const leftMs = timeLeftMs()
  await sleep(Math.min(ms, leftMs))
  if (leftMs > ms) return
  limit &&= { ...limit, endMs: 0 }
  throw timeoutError(reason)
}
