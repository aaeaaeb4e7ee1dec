import t from 'tap'
import type { WaitingRequest } from '../../../src/common/flow/waiting-request.js'
import { TransactionAges } from '../../../src/common/flow/admission/transaction-ages.js'

t.test('a request is not old because another connection was read first', async t => {
  const ages = new TransactionAges()
  const isOld = (remote: string, startMs: number, arrivedAtMs = 0): boolean =>
    ages.isOld({ remote, startMs, arrivedAtMs } as WaitingRequest)
  t.same([isOld('a', 10_300), isOld('b', 10_000), isOld('b', 10_290)], [false, false, false])
  t.same([isOld('b', 10_190), isOld('b', 10_189), isOld('c', 9_300), isOld('d', 9_299)], [false, true, false, true])
  t.notOk(isOld('a', 5_000, 1_001), 'a timestamp from the future is forgotten')
})

t.test("one keyspace's false timestamps do not age the transactions of another", async t => {
  const ages = new TransactionAges()
  const request = (keyspace: number, startMs: number): WaitingRequest =>
    ({ keyspace, remote: `tenant ${keyspace}`, startMs, arrivedAtMs: 0 }) as WaitingRequest
  ages.isOld(request(1, 1e9))
  t.same([ages.isOld(request(2, 10_000)), ages.ageMsOf(request(2, 10_000))], [false, 0])
  ages.isOld({ ...request(0, 1e9), remote: 'tenant 1', identity: { standing: 'tenant' } } as WaitingRequest)
  t.notOk(
    ages.isOld(request(0, 10_000)),
    "nor those of TiDB, for whose keyspace a tenant's request without keys counts",
  )
})
