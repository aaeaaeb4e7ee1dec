/** The cluster that both upgrade procedures start from: three PD members and three stores of a release, under load from its client. */
import assert from 'node:assert/strict'
import { startCluster, type KarstClient } from '../../src/index.js'
import { connectTo, engineKeyOfText, splitAt } from '../../src/verify/cluster-access.js'
import { encryptionSettings, Nodes, runCli, setFlags, writeMasterKey, type Node } from './nodes.js'
import { buildForUpgrade, currentRoot, isSince, libraryOf, type ReleaseName } from './releases.js'
import { UpgradeLoad, keysOfSteps } from './upgrade-load.js'

export const timeoutMs = 60_000
const splitKeys = ['load/2', 'load/4', 'load/6']
export const regionsMin = splitKeys.length + 1

export class UpgradeCluster {
  private constructor(
    readonly home: string,
    readonly nodes: Nodes,
    /** The root folder of the release. */
    readonly previous: string,
    /** The folders are encrypted, and a continuous backup runs, if the release can do that. */
    readonly isLogged: boolean,
  ) {}

  /** Nothing is started yet. The caller kills the nodes. */
  static async plan(from: ReleaseName, home: string): Promise<UpgradeCluster> {
    const isLogged = isSince(from, '30611a33')
    const flags = isLogged ? setFlags(encryptionSettings(writeMasterKey(home))) : []
    const nodes = await Nodes.plan(home, { pd: 3, stores: 3, pdArgs: flags, storeArgs: flags })
    return new UpgradeCluster(home, nodes, buildForUpgrade(from), isLogged)
  }

  /** @param regions  more than `regionsMin` need a release that this tree's client accepts */
  async start(regions = regionsMin): Promise<{ client: KarstClient; load: UpgradeLoad }> {
    const { nodes, previous } = this
    await nodes.start(previous)
    await nodes.untilReplicated()
    for (const key of splitKeys) await this.cli(previous, ['ctl', 'region', 'split', '--key', key])
    // The command splits at one key, and takes a process for it.
    const more = keysOfSteps(regions - regionsMin)
    const connection = connectTo(nodes.pdAddresses, timeoutMs)
    await splitAt(connection, more.map(engineKeyOfText)).finally(() => connection.close())
    await nodes.untilReplicated(regions)
    const client = await this.connect(previous)
    const load = await UpgradeLoad.start(client, [...splitKeys, ...more])
    await load.progress()
    if (this.isLogged) await this.cli(previous, ['backup', 'create', 'backups', '--continuous'])
    return { client, load }
  }

  async connect(root: string): Promise<KarstClient> {
    return await (await libraryOf(root)).connect({ pd: [...this.nodes.pdAddresses], timeoutMs })
  }

  async cli(root: string, args: readonly string[], pd = this.nodes.pdAddresses): Promise<void> {
    const { code, out, err } = await runCli(root, this.home, [...args, '--pd', pd.join()])
    assert.equal(code, 0, `karst ${args.join(' ')} of ${root}: ${out}${err}`)
  }

  /** PD's followers, and then its leader. */
  async members(): Promise<Node[]> {
    const { pd } = this.nodes
    const { name: leader } = (await (await pd[0]!.fetch('/pd/api/v1/leader')).json()) as { name: string }
    return pd.toSorted((left, right) => Number(left.name === leader) - Number(right.name === leader))
  }

  /** The old release took the base, and both releases wrote the log. */
  async checkContinuousBackup(load: UpgradeLoad): Promise<void> {
    await this.cli(currentRoot, ['backup', 'stop'])
    const target = await startCluster({ stores: 1, timeoutMs })
    try {
      await this.cli(currentRoot, ['backup', 'restore', 'backups', '--to', 'latest'], target.pdAddresses)
      await load.checkTransfers(target.client({ timeoutMs }))
    } finally {
      await target.close()
    }
    console.log('the continuous backup that ran during the upgrade has every transaction')
  }
}
