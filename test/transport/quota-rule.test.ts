import t from 'tap'
import { Quota, type Client } from '../../src/common/flow/quota.js'
import { certified } from '../clients.js'

/** @returns how many the client got */
function fill(quota: Quota, clientAt: (at: number) => Client): number {
  let taken = 0
  while (quota.take(clientAt(taken)) !== undefined) taken++
  return taken
}

t.test('a connection leaves an eighth of what it finds, and nothing keeps a node out', async t => {
  const quota = new Quota(512)
  t.same(
    ['a', 'b', 'c', 'd', 'e'].map(remote => fill(quota, () => ({ remote }))),
    [448, 56, 7, 1, 0],
  )
  t.ok(quota.take({ remote: 'f', role: 'store' }))
  quota.release({ remote: 'a' }, 448)
  t.ok(quota.take({ remote: 'e' }))
})

t.test('the connections of a certificate share its quota, and certificates leave a reserve for admins', async t => {
  const quota = new Quota(512)
  const taken = ['a', 'b', 'c', 'd'].map(name => fill(quota, at => certified(name, 'read-write', `${name}:${at}`)))
  t.same(taken, [392, 49, 7, 0])
  t.equal(
    fill(quota, () => certified('ops', 'admin')),
    56,
  )
})

t.test('shares that are in use survive many short-lived clients', async t => {
  const quota = new Quota(64)
  const kept = quota.open(certified('a', 'read-only'))
  quota.take({ remote: 'held' }, 3)
  for (let at = 0; at < 1_000; at++) quota.take({ remote: String(at) })!.change(-1)
  t.equal(quota.take(certified('a', 'read-only', 'other')), kept)
  t.equal(quota.take({ remote: 'held' })?.held, 4)
})
