/** `kv watch` and `ctl gc`, as somebody at a shell meets them. */
import t from 'tap'
import { connect } from '../../src/index.js'
import { folder, karst, patientElections, serve, type Run } from './kit.js'

interface Ready {
  readonly endpoints: string[]
  readonly dashboard: string
}

const settings = ['gc.life-time=1h', 'raftstore.pd-store-heartbeat-tick-interval=200ms']
  .flatMap(one => ['--set', one])
  .concat(patientElections)
const ready = (await serve(t, ['playground', '--json', '--in-memory', '--pd-port', '0', ...settings], {
  cwd: folder(t),
}).line) as unknown as Ready
const run = (...args: string[]): Promise<Run> => karst([...args, '--pd', ready.endpoints.join(','), '--timeout', '60s'])

async function until(isSo: () => Promise<boolean>): Promise<boolean> {
  for (
    const untilMs = Date.now() + 120_000;
    Date.now() < untilMs;
    await new Promise(resolve => setTimeout(resolve, 100))
  ) {
    if (await isSo()) return true
  }
  return false
}

t.test('a watch prints a line for each change; an empty range is refused', async t => {
  t.equal((await run('kv', 'txn', 'put user/1 ann; put other x; del user/2')).code, 0)
  t.match(await run('kv', 'watch', '--prefix', 'user/', '--state', '--limit', '1'), {
    code: 0,
    out: /^\d+\tput\tuser\/1\tann\n$/,
  })
  t.match(await run('kv', 'watch', '--start', 'z', '--end', 'a'), {
    code: 1,
    err: /start of a watch must be before its end/,
  })
})

t.test('the cluster has a resolved timestamp although some stores have no leaders', async t => {
  const page = async (): Promise<unknown> => await (await fetch(`${ready.dashboard}pd/api/v1/min-resolved-ts`)).json()
  t.ok(await until(async () => ((await page()) as { min_resolved_ts: number }).min_resolved_ts > 0))
})

t.test('ctl gc names the lock that holds the resolved timestamp back', async t => {
  const client = await connect({ pd: ready.endpoints, timeoutMs: 60_000 })
  t.teardown(() => {
    client.close()
  })
  const txn = client.beginLarge({ flushBytes: 1 })
  await txn.put('slow', 'value')
  t.ok(await until(async () => (await client.pd.getHealth()).stores.some(({ stats }) => stats.heldBy !== undefined)))
  const named =
    /life time +3600.0 s.*held by the lock on "?slow"? of transaction \d+, which began [\d.]+ s ago \(primary "?slow"?\)/s
  t.ok(await until(async () => named.test((await run('ctl', 'gc')).out)))
  t.match((await run('ctl', 'gc')).out, /^held by {5}\S/m, 'the label that 0.6.0 printed')
  await txn.rollback()
  t.match(await run('ctl', 'gc', 'drop', 'nobody'), { code: 1, err: /no barrier/ })
})
