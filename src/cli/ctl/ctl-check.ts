import type { Command } from 'commander'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { regionId } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { Region } from '../../common/cluster/region.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import type { RegionRoute } from '../../wire/messages.js'
import type { ReplicaVerdict } from '../../wire/maintenance-messages.js'
import { callLeader } from './call-leader.js'
import { idOption, onCluster } from './ctl-cluster.js'
import { printJsonList, printLine } from '../output.js'
import { timeLeftMs } from '../time-limit.js'

const help = `
Each replica checksums its readable data at the same Raft log index. Reads and writes continue during the check.
The check repairs nothing. Remove a replica that differs with \`karst ctl region remove-peer\`; PD then rebuilds it from the leader.
Exit codes: 0 all replicas are equal, 1 a replica differs or is unreadable, 3 the check is incomplete.`

const regionMsMax = 300_000
/** A second try usually succeeds if the first failed because the safe point moved or a replica was still being created. */
const triesMax = 2
/** JSON is held back for this many regions, so that the failure of a smaller check prints only the error. */
const regionsPerWrite = 10_000

export interface Checked {
  readonly region: Region
  readonly index: number | null
  readonly replicas: readonly ReplicaVerdict[]
}

export function addCheck(parent: Command): void {
  parent
    .command('check')
    .argument('[id]', 'region id; omit it to check every region in turn', idOption)
    .description('compare the replicas of a region and report those that differ')
    .addHelpText('after', help)
    .action(async (given: number | undefined, _options: unknown, command: Command) => {
      const id = given ?? command.optsWithGlobals<{ id?: number }>().id
      await onCluster(command, async (connection, { json }) => {
        await printChecks(checkAll(connection, id), json === true)
      })
    })
}

/** Goes by key, so that regions that split or merge during the check are not skipped. @param id  undefined: all regions */
async function* checkAll(connection: Connection, id: number | undefined): AsyncGenerator<Checked, void> {
  const { pd } = connection
  for (let [key, count] = [emptyBytes, 0]; ; count++) {
    const checked = await check(connection, () =>
      id === undefined ? pd.getRegion(key) : pd.getRegionById(regionId(id)),
    )
    if (checked === undefined)
      throw new CommandError('RegionNotFound', `PD knows no region ${id ?? `after the ${count} that were checked`}`)
    yield checked
    key = checked.region.endKey
    if (id !== undefined || key.length === 0) return
  }
}

async function check(
  connection: Connection,
  find: () => Promise<RegionRoute | undefined>,
  tries = triesMax,
): Promise<Checked | undefined> {
  let safePoint = tsZero
  const findWithSafePoint = async (): Promise<RegionRoute | undefined> => {
    const [route, status] = await Promise.all([find(), connection.pd.getGcStatus()])
    safePoint = status.safePoint
    return route
  }
  const checked = await callLeader(
    connection,
    findWithSafePoint,
    'CheckRegion',
    context => ({ context, safePoint }),
    regionMsMax,
  ).catch(async (error: unknown) => {
    if (!(error instanceof CommandError) || timeLeftMs() === 0) throw error
    const region = (await find())?.region
    const skipped = { verdict: 'skipped', detail: error.message }
    return region && { region, index: null, replicas: region.peers.map(({ storeId }) => ({ storeId, ...skipped })) }
  })
  return checked !== undefined && tries > 1 && verdictOf(checked) === 'incomplete'
    ? await check(connection, find, tries - 1)
    : checked
}

function verdictOf({ replicas }: Checked): 'equal' | 'incomplete' | 'inconsistent' {
  if (replicas.some(one => one.verdict === 'differs' || one.verdict === 'unreadable')) return 'inconsistent'
  return replicas.every(one => one.verdict === 'equal') ? 'equal' : 'incomplete'
}

function print(checked: Checked): void {
  const {
    region: { regionId: id, epoch },
    index,
    replicas,
  } = checked
  printLine(
    `region ${id}, epoch ${epoch.confVer}:${epoch.version}${index === null ? '' : `, entry ${index}`}: ${verdictOf(checked)}`,
  )
  for (const { storeId, verdict, detail } of replicas)
    if (verdict !== 'equal') printLine(`  store ${storeId} ${verdict}: ${detail}`)
}

const jsonOf = (one: Checked): object => ({
  ...one,
  region: one.region.regionId,
  epoch: one.region.epoch,
  verdict: verdictOf(one),
})

/** Prints the results as they come, and sets the exit code. */
export async function printChecks(all: AsyncIterable<Checked>, isJson: boolean): Promise<void> {
  const count = { equal: 0, inconsistent: 0, incomplete: 0 }
  let isComplete = false
  async function* pages(): AsyncGenerator<readonly Checked[], void> {
    const page: Checked[] = []
    for await (const checked of all) {
      count[verdictOf(checked)]++
      if (page.push(checked) >= (isJson ? regionsPerWrite : 1)) yield page.splice(0)
    }
    isComplete = true
    yield page
  }
  if (isJson) await printJsonList('regions', pages(), jsonOf, () => count)
  else {
    for await (const page of pages()) page.forEach(print)
    printLine(`${count.equal} equal, ${count.inconsistent} inconsistent, ${count.incomplete} incomplete`)
  }
  // The check ends early if the reader closes the output.
  const isUnsure = count.incomplete > 0 || !isComplete
  process.exitCode = count.inconsistent > 0 ? exitCodes.failed : isUnsure ? exitCodes.undetermined : exitCodes.ok
}
