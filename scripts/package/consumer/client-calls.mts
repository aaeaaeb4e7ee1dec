// Usage: client-calls PD [TLS_FOLDER], on Bun or Deno, or after esbuild has compiled it
// Uses typed values, counters, locks, watches and alterable tables through `karst-client`. The install check also compiles its types,
// without @types/node, and test/releases runs it against the servers of an earlier release. Each run needs an empty cluster.
import { codecs, connect, dropTable, integer, InvalidValueError, LockLostError, openTable, rawKeys, text, txnKeys } from 'karst-client'
import type { KarstClient, StandardSchema } from 'karst-client'

declare const process: { readonly argv: readonly string[] }

function expect<T>(actual: T, expected: NoInfer<T>): void {
  const [left, right] = [actual, expected].map(one => JSON.stringify(one, (_, value) => typeof value === 'bigint' ? `${value}n` : value))
  if (left !== right) throw new Error(`expected ${right}, not ${left}`)
}
const failureOf = (work: Promise<unknown>): Promise<unknown> => work.then(() => undefined, error => error)

interface User { readonly name: string }
const userSchema: StandardSchema<User> = {
  '~standard': { version: 1, validate: value => (value as User).name ? { value: value as User } : { issues: [{ message: 'no name' }] } },
}
const users = txnKeys('user', integer).withValues(codecs.json(userSchema, { store: 'output' }))
const counters = txnKeys('counter', text).withValues(codecs.integer)

async function values(client: KarstClient): Promise<void> {
  const { commitTs } = await client.transact(txn => { txn.put(users.key(1), { name: 'ada' }) }, { withCommitTs: true })
  expect(await client.snapshot().get(users.key(1), { withCommitTs: true }), { value: { name: 'ada' }, commitTs })
  expect((await client.snapshot().scan(users.range()).toArray()).map(row => row.value.name), ['ada'])
  // @ts-expect-error
  const refusal = await failureOf(client.transact(txn => { txn.put(users.key(2), { nome: 'ben' }) }))
  expect(refusal instanceof InvalidValueError, true)
  expect(JSON.parse(JSON.stringify(refusal)).message, 'cannot write this value to user(2): no name')

  const notes = rawKeys('note', integer).withValues(codecs.text)
  await client.raw.put(notes.key(1), 'one')
  expect(await client.raw.compareAndSwap(notes.key(1), 'one', 'two'), { swapped: true, previous: 'one' })

  const sums = await Promise.all(Array.from({ length: 64 }, () => client.add(counters.key('hits'), 1)))
  expect(new Set(sums).size, 64)
  await using txn = client.begin()
  expect(await txn.add(counters.key('hits'), 1), 65)
  expect(await txn.batchGet([counters.key('hits'), users.key(1)]), [65, { name: 'ada' }])
}

async function locks(client: KarstClient): Promise<void> {
  const first = await client.lock('job', { ttlMs: 60_000 })
  expect(await client.tryLock('job'), undefined)
  const waiting = client.lock('job', { ttlMs: 60_000 })
  await client.transact(txn => { txn.put('fenced', 'first') }, { fence: first })
  await first.release()
  await using second = await waiting
  expect([first.signal.aborted, second.token > first.token], [true, true])
  expect(await failureOf(client.transact(txn => { txn.put('fenced', 'late') }, { fence: first })) instanceof LockLostError, true)
  expect(await client.withLock('other', lock => lock.name), 'other')

  const election = client.election('leader')
  await using leadership = await election.campaign('a', { ttlMs: 60_000 })
  expect((await election.leader())?.token, leadership.token)
  await leadership.proclaim('b')
  for await (const leader of election.observe()) if (leader?.value === 'b') break
}

async function watches(client: KarstClient): Promise<void> {
  using watch = client.watch({ ...users.range(), withState: true })
  const events: [string, (string | undefined)[]][] = []
  for await (const event of watch.transactions()) {
    events.push([event.type, event.changes.map(change => change.value?.name)])
    if (event.type === 'commit') break
    if (event.type === 'ready') await client.transact(txn => { for (const id of [2, 3]) txn.put(users.key(id), { name: `u${id}` }) })
  }
  expect(events, [['state', ['ada']], ['ready', []], ['commit', ['u2', 'u3']]])
  await client.transact(txn => { txn.put(users.key(4), { name: 'later' }) })
  for await (const { value } of client.watch({ ...users.range(), from: JSON.parse(JSON.stringify(watch.position)) as string })) {
    return expect(value?.name, 'later')
  }
}

async function tables(client: KarstClient): Promise<void> {
  const columns = { id: 'integer', payload: 'json', dueAt: 'timestamp' } as const
  const old = await openTable(client, { name: 'old', columns, primaryKey: ['id'] })
  const jobs = await openTable(client, { name: 'jobs', columns, primaryKey: ['id'], alterable: true })
  await client.transact(txn => old.upsert(txn, [1, 2].map(id => ({ id, payload: { id }, dueAt: new Date(10 - id) }))))
  expect(await jobs.copyFrom(old), 2)
  await jobs.addIndex('byDueAt', { columns: ['dueAt'], unique: true })
  expect((await jobs.indexes()).map(index => index.isReady), [true])

  await using one = client.begin({ pessimistic: true })
  await using other = client.begin({ pessimistic: true })
  const taken = []
  for (const txn of [one, other]) {
    taken.push(await jobs.query(txn).where(row => row.dueAt.lte(new Date(10))).orderBy('dueAt').forUpdate({ skipLocked: true }).first())
  }
  expect(taken.map(job => job?.dueAt.getTime()), [8, 9])
  await jobs.delete(one, { id: 2 })
  await Promise.all([one.commit(), other.rollback()])
  for await (const { row } of jobs.watch({ withState: true })) {
    expect(row?.payload, { id: 1 })
    break
  }
  expect((await jobs.check()).isConsistent, true)
  expect([await jobs.dropIndex('byDueAt'), await dropTable(client, 'jobs')], [true, true])
}

async function main(): Promise<void> {
  const [pd = '', folder] = process.argv.slice(2)
  const tls = { caPath: `${folder}/ca.pem`, certPath: `${folder}/writer.pem`, keyPath: `${folder}/writer-key.pem` }
  await using client = await connect(pd, { timeoutMs: 60_000, signal: new AbortController().signal, ...(folder !== undefined && { tls }) })
  for (const [name, part] of Object.entries({ values, locks, watches, tables })) {
    await part(client)
    console.log(`ok ${name}`)
  }
}

void main()
