// A client that found its keyspace by name checks the number again after a restore or a rewind, which change PD's history mark.
import t from 'tap'
import { KarstClient } from '../../src/client/client.js'
import { TestEnv } from '../world.js'

const ownId = 7
const checkMs = 100

/** A PD without regions. It reads a keyspace's number when it gets the request, and responds later. */
class SlowPd {
  readonly path = { historyMark: 1 }
  checks = 0
  /** A request that has passed the gate looks up its region. */
  lookups = 0

  constructor(
    readonly env: TestEnv,
    public id: number,
  ) {}

  readonly getStores = (): Promise<never[]> => Promise.resolve([])

  readonly getRegion = (): Promise<undefined> => {
    this.lookups++
    return Promise.resolve(undefined)
  }

  readonly listKeyspaces = (): Promise<object> => {
    this.checks++
    const keyspaces = [{ id: this.id }]
    return new Promise(resolve => this.env.setTimer(checkMs, () => resolve({ keyspaces })))
  }
}

const callers: Record<string, (client: KarstClient) => Promise<unknown>> = {
  'a request': client => client.raw.put('k', 'v', { timeoutMs: 1_000 }),
  warmUp: client => client.warmUp(),
}

/** One caller begins a check, a restore gives the name the number `after`, and a second caller arrives before the check has ended. */
async function acrossRestore(
  call: (client: KarstClient) => Promise<unknown>,
  ids: { readonly before: number; readonly after: number },
): Promise<{ refused: number; checks: number; lookups: number }> {
  const env = new TestEnv()
  const pd = new SlowPd(env, ids.before)
  const parts = { env, pd: pd as never, openChannel: () => ({}) as never, keyspaceName: 'shop' }
  const client = new KarstClient(parts, { keyspace: ownId })
  const isRefused = (): Promise<boolean> =>
    call(client).then(
      () => false,
      (error: Error) => error.name === 'KeyspaceReplacedError',
    )
  const early = isRefused()
  await env.advance(checkMs / 2)
  pd.id = ids.after
  pd.path.historyMark++
  const outcomes = await env.settle(Promise.all([early, isRefused()]))
  return { refused: outcomes.filter(Boolean).length, checks: pd.checks, lookups: pd.lookups }
}

for (const [name, call] of Object.entries(callers)) {
  t.test(`${name} does not pass by a check that began before a restore`, async t => {
    t.strictSame(await acrossRestore(call, { before: ownId, after: 8 }), { refused: 2, checks: 2, lookups: 0 })
  })

  t.test(`${name} does not fail by a check that began before a restore`, async t => {
    t.has(await acrossRestore(call, { before: 8, after: ownId }), { refused: 0, checks: 2 })
  })
}
