import type { Command } from 'commander'
import { toHex } from '../../common/bytes.js'
import { storeId } from '../../common/ids.js'
import type { StoreId } from '../../common/ids.js'
import { RecoveryRefusedError, UnsafeRecovery } from '../../server/pd/unsafe-recovery.js'
import type { RecoveredLoss, RecoveryReport } from '../../server/pd/unsafe-recovery.js'
import { withinTimeLimit } from '../connection.js'
import { idOption, onCluster } from './ctl-cluster.js'
import { boundText } from './ctl-region.js'
import { CommandError, exitCodes, printJson, printLine } from '../output.js'
import { timeLeftMs } from '../time-limit.js'
import { openTrusted } from './trusted-channels.js'

const help = `
For when regions have lost their majority with stores that never come back. If one of them can be started, start it instead.
  1. make sure that the lost stores do not run, and that all others and PD do
  2. karst ctl unsafe-recover --stores 4,5          says which keys go on from which replica, and of which nothing is left
  3. the same with --yes buries these stores for good and does it
Acknowledged writes may be lost, and transactions may be left in part. Ctrl-C stops between two steps and undoes nothing; the same
command goes on from there. Each run lists only what it has done itself: keep its output.
Exit codes: 0 planned or finished, 1 refused, aborted or stuck.`

interface Flags {
  readonly stores: readonly StoreId[]
  readonly yes?: true
  readonly clusterSecretFile: string
}

export function addUnsafeRecover(ctl: Command): void {
  ctl.command('unsafe-recover').description('serve again what has lost its majority for good, at the price of data')
    .requiredOption('--stores <ids>', 'the stores that are lost', text => [...new Set(text.split(',').map(id => storeId(idOption(id))))])
    .option('--yes', 'do it; without it nothing is changed')
    .option('--cluster-secret-file <path>', 'as the nodes have it', '')
    .addHelpText('after', help)
    .action(async (flags: Flags, command: Command) => {
      await onCluster(command, async ({ pd }, { json }) => {
        const { env, open, close } = openTrusted('unsafe-recover', flags.clusterSecretFile)
        let isAborted = false
        if (flags.yes) for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => { isAborted = true })
        const recovery = new UnsafeRecovery({
          env, pd, channel: address => withinTimeLimit(open(address)), failed: flags.stores,
          isAborted: () => isAborted || timeLeftMs() === 0,
          onRecovered: loss => { (json ? process.stderr : process.stdout).write(`${lossText(loss)}\n`) },
        })
        try {
          print(await (flags.yes ? recovery.run() : recovery.plan()), json === true)
        } catch (error) {
          throw error instanceof RecoveryRefusedError ? new CommandError('Refused', `${error.message}. Nothing was changed`) : error
        } finally {
          close()
        }
      })
    })
}

function lossText({ startKey, endKey, source, isBehind, regionId }: RecoveredLoss): string {
  const fate = source === undefined ? 'ALL ROWS LOST: no replica is left'
    : `from region ${source.region.regionId} on store ${source.storeId}; writes after its entry ${source.lastIndex}, if any, are lost`
      + `${isBehind ? '; it is known to be behind' : ''}${source.isDamaged ? '; it is damaged' : ''}`
  return `[${boundText(startKey, '-∞')}, ${boundText(endKey, '∞')})  ${regionId === undefined ? 'to do' : `region ${regionId}`}  ${fate}`
}

const lastWords: Readonly<Record<RecoveryReport['outcome'], string>> = {
  planned: 'Nothing was changed. --yes buries these stores for good and recovers.',
  finished: 'Finished: every key is served. PD adds replicas to the new regions where there are stores for them.',
  aborted: 'Aborted, NOT finished. The same command goes on from here.',
  stuck: 'Stuck, NOT finished. The same command goes on from here.',
}

function print({ outcome, losses, obstacles }: RecoveryReport, isJson: boolean): void {
  if (outcome === 'aborted' || outcome === 'stuck') process.exitCode = exitCodes.failed
  if (isJson) {
    const ranges = losses.map(({ startKey, endKey, source, isBehind, regionId }) => ({
      startKey: toHex(startKey), endKey: toHex(endKey), region: regionId ?? null, allRowsLost: source === undefined,
      source: source === undefined ? null
        : { store: source.storeId, region: source.region.regionId, lastIndex: source.lastIndex, isBehind, isDamaged: source.isDamaged },
    }))
    return printJson({ outcome, ranges, obstacles })
  }
  for (const line of [...losses.filter(loss => loss.regionId === undefined).map(lossText), ...obstacles]) printLine(line)
  printLine(`Ranges that lost their majority: ${losses.length}; all replicas: ${losses.filter(loss => loss.source === undefined).length}.`)
  printLine(lastWords[outcome])
}
