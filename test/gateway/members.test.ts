/** Three members of PD, each with a gRPC endpoint. */
import t from 'tap'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcClient } from './grpc-client.js'

useSteadyClock()

t.test("each member's gRPC server lists all members, and serves the leader's calls", async t => {
  const cluster = await startCluster({ stores: 1, pd: 3, pdConfig: { 'grpc-addr': '127.0.0.1:0' } })
  t.teardown(() => cluster.close())
  for (const endpoint of cluster.pdGrpcAddresses) {
    const pd = new GrpcClient<PDService>(endpoint, 'pdpb.PD')
    t.teardown(() => {
      pd.close()
    })
    await waitFor('three endpoints', patienceMs, async () =>
      (await pd.call('GetMembers', {})).members.length === 3 ? true : undefined,
    )
    const page = await waitFor('the page', patienceMs, async () => {
      const answer = await fetch(`http://${endpoint}/pd/api/v1/regions?limit=1`)
      return answer.ok ? await answer.json() : undefined
    })
    t.match(page, { count: Number, regions: Array })
    const { members } = (await (await fetch(`http://${endpoint}/pd/api/v1/members`)).json()) as {
      members: { client_urls: string[] }[]
    }
    t.same(
      members.flatMap(member => member.client_urls).sort(),
      cluster.pdGrpcAddresses.map(one => `http://${one}`).sort(),
    )
  }
})
