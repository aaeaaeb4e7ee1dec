/** The period of `prune --keep`. `6m` is six minutes, which a user who meant months must find out before anything is deleted. */
import { InvalidArgumentError } from 'commander'
import { describeDuration, parseDurationMs } from '../../config/units.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { isConfirmed } from '../confirm.js'
import { printNote } from '../output.js'

const dayMs = 86_400_000

export interface KeptPeriod {
  readonly text: string
  readonly ms: number
}

/** Unlike a timeout, a period has no upper limit. */
export function periodOption(text: string): KeptPeriod {
  const ms = parseDurationMs(text)
  if (ms === undefined || ms <= 0) throw new InvalidArgumentError('Expected a period such as 36h, 14d, 26w, 6mo or 1y.')
  // Such a period is too long to need a confirmation, and would keep months less than the user has meant.
  if (/y[\d.]+m(?![os])/.test(text))
    throw new InvalidArgumentError('m is minutes. For years and months, write a period such as 1y6mo.')
  return { text, ms }
}

/** Says how the period was read. One of less than a day needs a confirmation. @throws CommandError */
export async function approvePeriod({ text, ms }: KeptPeriod, isApproved: boolean): Promise<void> {
  const months = /^([\d.]+)m$/.exec(text.trim())?.[1]
  printNote(`--keep ${text} is ${describeDuration(ms)}${months === undefined ? '' : `; for months, write ${months}mo`}`)
  if (ms >= dayMs || isApproved) return
  if (!process.stdin.isTTY)
    throw usageError(
      `--keep ${text} is ${describeDuration(ms)}, and a period of less than a day needs --yes. Nothing was deleted`,
    )
  printNote('that is less than a day, and what only older points need will be deleted for good')
  if (!(await isConfirmed())) throw new CommandError('Cancelled', 'nothing was deleted', exitCodes.failed)
}
