import type { Command } from 'commander'
import { declareRewind } from '../../recovery/declare-rewind.js'
import { RecoveryRefusedError } from '../../recovery/unsafe-recovery.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { printJson, printLine } from '../output.js'
import { pause } from '../time-limit.js'
import { onCluster } from './ctl-cluster.js'

const help = `
Run this once after you have started the cluster from an older copy of all its data folders, or from disk snapshots.
The cluster cannot tell that from a restart, and TiCDC's checkpoints go back with PD. So a changefeed would continue, although its target
has rows that the cluster has lost. This command fails every change feed and watch that began before it returns, after about 20 s.
It cannot be undone. It changes no data, and does not end a log backup.
Exit codes: 0 planned or declared, 1 rejected, or a store has not reported to PD.`

export function addDeclareRewind(ctl: Command): void {
  ctl
    .command('declare-rewind')
    .description('fail all change feeds and watches, after a start from a copy of the data folders')
    .option('--yes', 'declare it; without this flag, this is a dry run')
    .addHelpText('after', help)
    .action(async ({ yes }: { readonly yes?: true }, command: Command) => {
      await onCluster(command, async ({ pd }, { json }) => {
        if (yes === undefined) {
          if (json) return printJson({ outcome: 'planned' })
          return printLine('Nothing was changed. --yes fails every change feed and watch of this cluster for good.')
        }
        const sleep = (ms: number): Promise<void> =>
          pause(ms, 'the rewind is declared, and the stores are learning of it')
        const { ts, silent } = await declareRewind(pd, sleep).catch((error: unknown) => {
          if (!(error instanceof RecoveryRefusedError)) throw error
          throw new CommandError('Refused', `${error.message}. Nothing was changed`)
        })
        if (silent.length > 0) {
          const reason = `store ${silent.join(', ')} has not reported to PD in time, and may have let a consumer continue`
          throw new CommandError('Unavailable', `${reason}. If it is down, start or remove it. Run this command again`)
        }
        if (json) return printJson({ outcome: 'declared', ts: String(ts) })
        printLine(`Earlier change feeds and watches fail. Copy their data again, at the timestamp ${ts} or later.`)
      })
    })
}
