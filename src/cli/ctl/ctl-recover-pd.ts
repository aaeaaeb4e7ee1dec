import { existsSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import type { Command } from 'commander'
import { keyspacesOf } from '../../meta/keyspaces.js'
import { shellWord } from '../../common/shell.js'
import type { Rebuild } from '../../pd/core/rebuild.js'
import { type PdSettings, pdSchema, pdSettings } from '../../config/pd-schema.js'
import type { Surveyed } from '../../recovery/pd-rebuild.js'
import { inheritOwner } from '../../runtime/files/folder-owner.js'
import type { LogStorage } from '../../datadir/storage.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { addressesOption } from '../arguments.js'
import { tlsSettings, type TlsSettings } from '../../config/security-fields.js'
import { stateKinds } from '../../pd/core/state-kinds.js'
import { commandTls } from '../../security/command-tls.js'
import { addNodeOptions, readNodeOptions, type NodeOptions } from '../node/node-options.js'
import { printJson, printLine } from '../output.js'
import { openTrusted } from './trusted-channels.js'

const help = `
Use this when every PD member has lost its data. If the group still has a leader, use \`karst ctl member replace\` instead.
It also applies when PD refuses to serve because its data is an old copy: first stop all members and move their data directories away.
  1. Keep the stores running, or start them. They wait for PD.
  2. On PD's host, run this with all the flags of \`karst pd\`, including --config, --name and the cluster secret file:
       karst ctl recover-pd --stores 10.0.0.2:20160 --name pd-1 --data-dir /var/lib/karst/pd-1
     This dry run prints the plan and anything missing or contradictory. One store is enough if it knows the others.
  3. Repeat the command with --yes to write the new state into an empty directory.
  4. Start \`karst pd\` as usual. Start any other members with empty data directories.
  5. Set placement rules, labels, schedulers, grants and resource groups again. Then run: karst ctl scheduler resume all
  6. Start the continuous backup or the task of \`br log\` again. Until then, \`karst ctl status\` reports its loss.
New ids and timestamps are higher than all that were issued before. Stores reject members of the old PD if they return.
All scheduling is paused until step 5: no replica is moved or repaired.`

const lost = Object.values(stateKinds).flatMap(({ name, rebuild }) => (rebuild === 'setAgain' ? name : []))

interface RecoverOptions extends NodeOptions {
  readonly stores: readonly string[]
  readonly name?: string
  readonly yes?: true
  readonly force?: true
}

/** Adds `ctl recover-pd`. It writes a local data directory, so it takes the options of `karst pd` instead of the usual `ctl` ones. */
export function addRecoverPd(ctl: Command): void {
  const command = ctl
    .command('recover-pd')
    .description("rebuild PD's lost data from the stores")
    .requiredOption(
      '--stores <addresses>',
      'addresses of running stores (host:port); the others are discovered from them',
      addressesOption,
    )
    .option('--yes', 'write the new state; without it, this is a dry run')
    .option('--force', 'write the new state even if information is missing or contradictory')
  addNodeOptions(command, pdSchema)
    .addHelpText('after', help)
    .action(async (options: RecoverOptions) => {
      const values = await readNodeOptions(command, pdSchema, false)
      if (values !== undefined) await recover(pdSettings(values), tlsSettings(values), options)
    })
}

async function recover(settings: PdSettings, tls: TlsSettings | undefined, options: RecoverOptions): Promise<void> {
  // Loaded here because they bring all of PD, which no other ctl command needs.
  const { membersOf } = await import('../../server/pd/pd-member.js')
  const { nextGeneration, rebuildFrom, rebuildRefusal, surveyStores, writeRebuiltPd } = await import(
    '../../recovery/pd-rebuild.js'
  )
  const { env, open, close } = openTrusted('recover-pd', settings.clusterSecretFile, undefined, commandTls(tls))
  // The surveys are not returned, so that the first is freed before the second begins.
  const surveyCluster = async (
    generation: number,
  ): Promise<{ readonly silent: Surveyed['silent']; readonly rebuild: Rebuild }> => {
    const found = await surveyStores(options.stores, open, generation)
    const refusal = rebuildRefusal(found)
    if (refusal !== undefined) throw new CommandError('Refused', refusal)
    const rebuild = rebuildFrom(found, env, generation === 0 ? nextGeneration(found, env) : generation)
    return { silent: found.silent, rebuild }
  }
  try {
    refuseUsedFolder(settings)
    refuseUnclearName(settings, options)
    const { silent, rebuild } = await surveyCluster(0)
    const isDone = options.yes === true || options.force === true
    if (!isDone) return print(settings, silent, rebuild, options)
    mustBeSure(rebuild, options)
    const { openLogOnDisk } = await import('../../datadir/storage.js')
    const setOwner = inheritOwner(settings.dataDir)
    const storage = await openLogOnDisk('pd', settings.dataDir, { encryption: settings.encryption })
    try {
      await write(storage, await surveyCluster(rebuild.parts.generation))
    } finally {
      await storage.close()
      setOwner()
    }
  } finally {
    close()
  }

  async function write(
    storage: LogStorage,
    { silent, rebuild }: Awaited<ReturnType<typeof surveyCluster>>,
  ): Promise<void> {
    // Check the second survey too. It is the authoritative one, because the stores reject any other PD from then on.
    mustBeSure(rebuild, options)
    await writeRebuiltPd(storage, env, settings.name, membersOf(settings), rebuild)
    print(settings, silent, rebuild, options, true)
  }
}

function refuseUsedFolder({ dataDir }: PdSettings): void {
  if (!existsSync(join(resolve(dataDir), 'PD.json'))) return
  throw new CommandError(
    'Refused',
    `${resolve(dataDir)} has the data of a PD member: start \`karst pd\` with it. ` +
      'If it is an old copy that PD refuses, or was created after the data was lost, move it away: recover-pd needs an empty --data-dir',
  )
}

/** The systemd unit names a member, its configuration file and its folder alike, and passes that name with --name. */
function refuseUnclearName({ name, dataDir }: PdSettings, { config = [], name: flag }: RecoverOptions): void {
  const instance = basename(resolve(dataDir))
  if (flag !== undefined || instance === name || !config.some(file => basename(file) === `${instance}.toml`)) return
  throw usageError(
    `this would create a member called ${name}, which the unit karst-pd@${instance} cannot start. Nothing was changed. ` +
      `Add --name ${instance} for that unit, or --name ${name} if you start the member with that name`,
  )
}

const listed = (doubts: readonly string[]): string => doubts.map(doubt => `\n  ${doubt}`).join('')

function mustBeSure({ doubts }: Rebuild, { force }: RecoverOptions): void {
  if (doubts.length === 0 || force === true) return
  throw new CommandError(
    'Doubtful',
    `information is missing or contradictory:${listed(doubts)}\nNothing was changed. Start the missing ` +
      'stores, or use --force to proceed without them',
    exitCodes.failed,
    { doubts },
  )
}

function print(
  { dataDir, name }: PdSettings,
  silent: Surveyed['silent'],
  rebuild: Rebuild,
  { json }: RecoverOptions,
  isDone = false,
): void {
  const { parts, doubts, regionCount } = rebuild
  const keyspaces = parts.registry === undefined ? 0 : keyspacesOf(parts.registry).all.length - 1
  if (!isDone && doubts.length > 0) process.exitCode = exitCodes.failed
  if (json) {
    return printJson({
      done: isDone,
      name,
      dataDir: resolve(dataDir),
      clusterId: parts.clusterId.toString(),
      idsAbove: parts.idBound,
      regions: regionCount,
      keyspaces,
      timestampsFrom: new Date(parts.tsoBoundMs).toISOString(),
      stores: parts.stores,
      doubts,
      silent: Object.fromEntries(silent),
      lost,
      logBackupLost: parts.breaks.logTaskLostMs > 0,
      schedulingPaused: true,
    })
  }
  printLine(`cluster     ${parts.clusterId}`)
  printLine(`member      ${name}`)
  const stores = parts.stores.map(({ storeId, address }) => `${storeId} (${address === '' ? 'no response' : address})`)
  printLine(`stores      ${stores.join(', ')}`)
  printLine(`regions     ${regionCount}`)
  if (keyspaces > 0) printLine(`keyspaces   ${keyspaces} named`)
  printLine(`ids         above ${parts.idBound}`)
  printLine(`timestamps  from ${new Date(parts.tsoBoundMs).toISOString()}`)
  if (doubts.length > 0) printLine(`missing or contradictory:${listed(doubts)}`)
  printLine(`Stores do not keep these settings, so set them again once PD is running: ${lost.join(', ')}.`)
  if (parts.breaks.logTaskLostMs > 0)
    printLine('The log backup task is lost. Once PD is running, start a new one: see `karst backup status`')
  printLine('GC is held for 24 hours. Once all feeds and watches have resumed, run: karst ctl gc drop recover-pd')
  printLine('Scheduling and repairs stay paused until you run: karst ctl scheduler resume all')
  printLine(
    isDone
      ? `Created in ${resolve(dataDir)}. Start PD with its usual flags: ` +
          `karst pd --name ${name} --data-dir ${shellWord(dataDir)}`
      : `Nothing was changed. ${doubts.length > 0 ? '--force' : '--yes'} creates this PD in ${resolve(dataDir)}.`,
  )
}
