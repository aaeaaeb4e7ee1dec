import assert from 'node:assert/strict'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { nodeLabel } from '../../../../src/meta/nodes.js'
import type { Connection } from '../../../../src/client/connect/connection.js'
import type { StoreSummary } from '../../../../src/supervisor/node-pages.js'
import { tidbProgram } from '../../../../src/supervisor/tidb-process.js'
import { connectTo } from '../../../../src/verify/cluster-access.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import { ProcessCluster, type NodeProcess } from '../../../../src/verify/process-cluster.js'
import { waitFor } from '../../../../src/verify/waiting.js'
import { readyMsMax } from '../../../e2e/kit.js'
import { untilGone } from '../../../e2e/node-kit.js'
import { runBank } from '../bank.js'
import { withKills } from '../faults.js'
import { Testbed } from '../kit.js'
import type { Check } from '../main.js'

/** Waits until the node is ready. */
const storesOf = ({ statusAddress }: NodeProcess): Promise<readonly StoreSummary[]> =>
  waitFor(
    'a node',
    readyMsMax,
    async () =>
      (await fetch(`http://${statusAddress}/ready`)).ok
        ? ((await (await fetch(`http://${statusAddress}/status`)).json()) as { stores: StoreSummary[] }).stores
        : undefined,
    200,
  )

async function untilSpread({ pd }: Connection): Promise<void> {
  await waitFor(
    'a voter of each region on each node',
    readyMsMax,
    async () => {
      const nodeOf = new Map((await pd.getStores()).map(store => [store.storeId, store.labels[nodeLabel]]))
      const routes = await pd.scanRegions(new Uint8Array(), new Uint8Array(), 10_000)
      return (
        (routes.length > 0 &&
          routes.every(
            ({ region }) =>
              new Set(region.peers.filter(peer => peer.role === 'voter').map(peer => nodeOf.get(peer.storeId))).size ===
              3,
          )) ||
        undefined
      )
    },
    200,
  )
}

export const check: Check = {
  about: 'the bank check on three `karst node` commands, while whole nodes are killed [--seconds 60] [--stores 2]',
  isDefault: true,
  run: args =>
    Testbed.run(async testbed => {
      const { seconds = '60', stores = '2' } = parseArgs({
        args,
        options: { seconds: { type: 'string' }, stores: { type: 'string' } },
      }).values
      await tidbProgram()
      const cluster = (testbed.cluster = await ProcessCluster.start({ folder: testbed.folder, stores: 0 }))
      const connection = (testbed.connection = connectTo(cluster.pdAddresses, 30_000))
      const nodes = (await freePorts(3)).map((port, index): NodeProcess => {
        const statusAddress = `127.0.0.1:${port}`
        const dataDir = join(testbed.folder, `node-${index}`)
        return {
          kind: 'store',
          index,
          address: '127.0.0.1:0',
          statusAddress,
          dataDir,
          child: undefined,
          isEnding: false,
          args: [
            'node',
            '--pd',
            cluster.pdAddresses.join(),
            '--addr',
            '127.0.0.1:0',
            '--status-addr',
            statusAddress,
            '--data-dir',
            dataDir,
          ],
        }
      })
      try {
        for (const node of nodes) cluster.launch(node, { flags: ['--stores', stores] })
        const before = await Promise.all(nodes.map(storesOf))
        await untilSpread(connection)
        await runBank(testbed, Number(seconds), work =>
          withKills(
            'nodes',
            nodes,
            15_000,
            work,
            async node => {
              const own = await storesOf(node)
              await cluster.kill(node)
              await untilGone(own)
            },
            node => {
              cluster.launch(node)
            },
          ),
        )
        const summary = (all: readonly (readonly StoreSummary[])[]): unknown =>
          all.flat().map(one => [one.storeId, one.address, one.restarts])
        assert.deepEqual(
          summary(await Promise.all(nodes.map(storesOf))),
          summary(before),
          'the same stores serve, and none crashed by itself',
        )
        await untilSpread(connection)
      } finally {
        await Promise.all(nodes.map(node => cluster.kill(node)))
      }
    }),
}
