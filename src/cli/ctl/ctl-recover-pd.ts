import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import type { Rebuild } from '../../pd/core/rebuild.js'
import type { PdSettings } from '../../server/config/pd-schema.js'
import { pdSchema, pdSettings } from '../../server/config/pd-schema.js'
import { membersOf } from '../../server/pd/pd-member.js'
import { nextGeneration, rebuildFrom, rebuildRefusal, surveyStores, writeRebuiltPd } from '../../server/pd/pd-rebuild.js'
import type { Surveyed } from '../../server/pd/pd-rebuild.js'
import type { LogStorage } from '../../server/data/storage.js'
import { addressesOption } from '../arguments.js'
import { addNodeOptions, readNodeOptions } from '../node/node-options.js'
import type { NodeOptions } from '../node/node-options.js'
import { CommandError, exitCodes, printJson, printLine } from '../output.js'
import { openTrusted } from './trusted-channels.js'

const help = `
For when the data of PD is gone: of its only member, or of all. Where one has its data still, \`karst ctl member replace\` is the way.
Also for a PD that refuses to serve because its data is an old copy: first stop all members and move their data folders away.
  1. leave the stores running, or start them: they wait for PD
  2. on the host of PD, with the flags or the --config of \`karst pd\`, and the cluster's secret file:
       karst ctl recover-pd --stores 10.0.0.2:20160 --data-dir /var/lib/karst/pd
     says what would be made, and what is missing or contradictory; one store is enough if it knows the others
  3. the same with --yes makes it, in an empty folder
  4. start \`karst pd\` as ever, and its other members, if there were any, with empty folders
  5. set placement rules, labels and schedulers again, for no store knows them; then: karst ctl scheduler resume all
Ids and timestamps go on above all that was ever given away. What comes back of the old PD is obeyed by no store.
Until step 5 all scheduling is paused: no replica moves, and none that is lost is replaced.`

const lost = ['placement rules', 'labels given by ctl', 'schedulers and store limits', 'barriers against garbage collection']

interface RecoverOptions extends NodeOptions {
  readonly stores: readonly string[]
  readonly yes?: true
  readonly force?: true
}

/** Of this machine, not of a cluster that answers: it has the options of \`karst pd\`, not those of its neighbours. */
export function addRecoverPd(ctl: Command): void {
  const command = ctl.command('recover-pd').description('make PD anew from what the stores know, when its data is gone')
    .requiredOption('--stores <addresses>', 'stores that answer, host:port; they tell of the others', addressesOption)
    .option('--yes', 'do it; without it nothing is changed')
    .option('--force', 'do it although something is missing or contradictory')
  addNodeOptions(command, pdSchema).addHelpText('after', help).action(async (options: RecoverOptions) => {
    const values = await readNodeOptions(command, pdSchema)
    if (values !== undefined) await recover(pdSettings(values), options)
  })
}

async function recover(settings: PdSettings, options: RecoverOptions): Promise<void> {
  const { env, open, close } = openTrusted('recover-pd', settings.clusterSecretFile)
  const look = async (generation: number): Promise<{ readonly found: Surveyed; readonly rebuild: Rebuild }> => {
    const found = await surveyStores(options.stores, open, generation)
    const refusal = rebuildRefusal(found)
    if (refusal !== undefined) throw new CommandError('Refused', refusal)
    return { found, rebuild: rebuildFrom(found, env, generation === 0 ? nextGeneration(found, env) : generation) }
  }
  try {
    refuseUsedFolder(settings)
    const { found, rebuild } = await look(0)
    const isDone = options.yes === true || options.force === true
    if (!isDone) return print(settings, found, rebuild, options)
    mustBeSure(rebuild, options)
    const { openLogOnDisk } = await import('../../server/data/storage.js')
    const storage = await openLogOnDisk('pd', settings.dataDir, {})
    try {
      await write(storage, await look(rebuild.parts.generation))
    } finally {
      await storage.close()
    }
  } finally {
    close()
  }

  async function write(storage: LogStorage, { found, rebuild }: Awaited<ReturnType<typeof look>>): Promise<void> {
    // What a store has said since counts: from now on it takes nothing of another PD.
    mustBeSure(rebuild, options)
    await writeRebuiltPd(storage, env, settings.name, membersOf(settings), rebuild)
    print(settings, found, rebuild, options, true)
  }
}

function refuseUsedFolder({ dataDir }: PdSettings): void {
  if (!existsSync(join(resolve(dataDir), 'PD.json'))) return
  throw new CommandError('Refused', `${resolve(dataDir)} has the data of a PD member: start \`karst pd\` with it. `
    + 'If it is an old copy that PD refuses, or was created after the data was lost, move it away: recover-pd needs an empty --data-dir')
}

const listed = (doubts: readonly string[]): string => doubts.map(doubt => `\n  ${doubt}`).join('')

function mustBeSure({ doubts }: Rebuild, { force }: RecoverOptions): void {
  if (doubts.length === 0 || force === true) return
  throw new CommandError('Doubtful', `something is missing or contradictory:${listed(doubts)}\nNothing was made. `
    + 'Start the stores that are missing; --force does without them', exitCodes.failed, { doubts })
}

function print({ dataDir, name }: PdSettings, { silent }: Surveyed, rebuild: Rebuild, { json }: RecoverOptions, isDone = false): void {
  const { parts, doubts, regionCount } = rebuild
  if (!isDone && doubts.length > 0) process.exitCode = exitCodes.failed
  if (json) {
    return printJson({
      done: isDone, dataDir: resolve(dataDir), clusterId: parts.clusterId.toString(), idsAbove: parts.idBound, regions: regionCount,
      timestampsFrom: new Date(parts.tsoBoundMs).toISOString(), stores: parts.stores, doubts, silent: Object.fromEntries(silent),
      lost, schedulingPaused: true,
    })
  }
  printLine(`cluster     ${parts.clusterId}`)
  const stores = parts.stores.map(({ storeId, address }) => `${storeId} (${address === '' ? 'not heard' : address})`)
  printLine(`stores      ${stores.join(', ')}`)
  printLine(`regions     ${regionCount}`)
  printLine(`ids         above ${parts.idBound}`)
  printLine(`timestamps  from ${new Date(parts.tsoBoundMs).toISOString()}`)
  if (doubts.length > 0) printLine(`missing or contradictory:${listed(doubts)}`)
  printLine(`No store knows these, so they are gone; set them again as soon as PD runs: ${lost.join(', ')}.`)
  printLine('Meanwhile nothing is moved or repaired. Afterwards: karst ctl scheduler resume all')
  printLine(isDone ? `Made in ${resolve(dataDir)}. Start it: karst pd --name ${name} --data-dir ${dataDir}, and all else as ever.`
    : `Nothing was changed. ${doubts.length > 0 ? '--force' : '--yes'} makes this PD in ${resolve(dataDir)}.`)
}
