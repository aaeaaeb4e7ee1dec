import type { Command } from 'commander'
import { ignore } from '../../common/assert.js'
import { toHex } from '../../common/encoding/bytes.js'
import { storeId, type StoreId } from '../../common/ids.js'
import { haveMajority } from '../../common/cluster/region.js'
import type { PdClient } from '../../pd/api.js'
import {
  RecoveryRefusedError,
  UnsafeRecovery,
  type RecoveredLoss,
  type RecoveryReport,
} from '../../recovery/unsafe-recovery.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import { withinTimeLimit } from '../connection.js'
import { idOption, onCluster, regionPages } from './ctl-cluster.js'
import { boundText } from '../key-modes.js'
import { printAdvice, printJson, printLine } from '../output.js'
import { timeLeftMs } from '../time-limit.js'
import { openTrusted } from './trusted-channels.js'

const help = `
Use this when regions have lost quorum because stores are permanently lost. If one of those stores can be started, start it instead.
  1. Make sure that the lost stores are not running, and that PD and all other stores are.
  2. Run: karst ctl unsafe-recover --stores 4,5
     This dry run shows which replica each key range would be recovered from, and which ranges have no replica left.
  3. Repeat the command with --yes to tombstone the lost stores and recover the regions.
Acknowledged writes may be lost, and transactions may be left partly applied. Ctrl-C stops between two steps and undoes nothing.
The log backup ends at the last consistent point, and change feeds and watches of the recovered ranges fail.
Run the same command again to continue. Each run lists only the ranges that it recovered itself, so keep its output.
Exit codes: 0 planned or finished, 1 rejected, aborted or stuck.`

interface Flags {
  readonly stores: readonly StoreId[]
  readonly yes?: true
  readonly clusterSecretFile: string
}

export function addUnsafeRecover(ctl: Command): void {
  ctl
    .command('unsafe-recover')
    .description('recover regions that permanently lost quorum (may lose data)')
    .requiredOption('--stores <ids>', 'ids of the lost stores, ' + 'comma-separated', text => [
      ...new Set(text.split(',').map(id => storeId(idOption(id)))),
    ])
    .option('--yes', 'run the recovery; without it, this is a dry run')
    .option('--cluster-secret-file <path>', "the nodes' cluster secret (empty: ~/.karst/cluster-secret)", '')
    .addHelpText('after', help)
    .action(async (flags: Flags, command: Command) => {
      await onCluster(command, async ({ pd }, { json }) => {
        const { env, open, close } = openTrusted('unsafe-recover', flags.clusterSecretFile, pd)
        let isAborted = false
        if (flags.yes)
          for (const signal of ['SIGINT', 'SIGTERM'])
            process.once(signal, () => {
              isAborted = true
            })
        const recovery = new UnsafeRecovery({
          env,
          pd,
          channel: (address, node) => withinTimeLimit(open(address, node)),
          failed: flags.stores,
          isAborted: () => isAborted || timeLeftMs() === 0,
          onRecovered: loss => {
            ;(json ? process.stderr : process.stdout).write(`${lossText(loss)}\n`)
          },
        })
        try {
          print(await (flags.yes ? recovery.run() : recovery.plan()), json === true)
          await adviseNewLog(pd)
        } catch (error) {
          throw error instanceof RecoveryRefusedError
            ? new CommandError('Refused', `${error.message}. Nothing was changed`)
            : error
        } finally {
          close()
        }
      })
    })
}

async function adviseNewLog(pd: PdClient): Promise<void> {
  const response = await pd.controlLogBackup({}).catch((error: unknown) => {
    ignore(error, '`karst ctl status` reports it too')
  })
  if (response?.task?.endReason !== undefined)
    printAdvice(
      '! the log backup has ended. Once the data is as you want it, start a new one: see `karst backup status`',
    )
}

/** Suggests unsafe recovery after a forced tombstone. PD cannot repair a region whose majority was on tombstones, even with new stores. */
export async function adviseUnsafeRecovery(pd: PdClient): Promise<void> {
  const stores = await pd.getStores()
  const lost = stores
    .filter(({ state }) => state === 'tombstone')
    .map(store => store.storeId)
    .sort((left, right) => left - right)
  let count = 0
  for await (const page of regionPages(pd))
    count += page.filter(({ region }) => !haveMajority(region.peers, peer => !lost.includes(peer.storeId))).length
  if (count === 0 && lost.length < stores.length) return
  const what =
    lost.length === stores.length
      ? 'no store is left. Start new ones, and'
      : `regions without a majority: ${count}. For them,`
  printAdvice(`! ${what} run: karst ctl unsafe-recover --stores ${lost.join()}`)
}

function lossText({ startKey, endKey, source, isBehind, regionId }: RecoveredLoss): string {
  const fate =
    source === undefined
      ? 'ALL ROWS LOST: no replica is left'
      : `from region ${source.region.regionId} on store ${source.storeId}; writes after its entry ${source.lastIndex}, if any, are lost` +
        `${isBehind ? '; it is known to be behind' : ''}${source.isDamaged ? '; it is damaged' : ''}`
  return `[${boundText(startKey, '-∞')}, ${boundText(endKey, '∞')})  ${regionId === undefined ? 'to do' : `region ${regionId}`}  ${fate}`
}

const outcomeTexts: Readonly<Record<RecoveryReport['outcome'], string>> = {
  planned: 'Nothing was changed. --yes tombstones these stores permanently and recovers the regions.',
  finished: 'Finished: every key is served. PD adds replicas to the new regions where there are stores for them.',
  aborted: 'Aborted, NOT finished. Run the same command again to continue.',
  stuck: 'Stuck, NOT finished. Run the same command again to continue.',
}

function print({ outcome, losses, obstacles }: RecoveryReport, isJson: boolean): void {
  if (outcome === 'aborted' || outcome === 'stuck') process.exitCode = exitCodes.failed
  if (isJson) {
    const ranges = losses.map(({ startKey, endKey, source, isBehind, regionId }) => ({
      startKey: toHex(startKey),
      endKey: toHex(endKey),
      region: regionId ?? null,
      allRowsLost: source === undefined,
      source:
        source === undefined
          ? null
          : {
              store: source.storeId,
              region: source.region.regionId,
              lastIndex: source.lastIndex,
              isBehind,
              isDamaged: source.isDamaged,
            },
    }))
    return printJson({ outcome, ranges, obstacles })
  }
  for (const line of [...losses.filter(loss => loss.regionId === undefined).map(lossText), ...obstacles])
    printLine(line)
  printLine(
    `Ranges that lost their majority: ${losses.length}; all replicas: ${losses.filter(loss => loss.source === undefined).length}.`,
  )
  printLine(outcomeTexts[outcome])
}
