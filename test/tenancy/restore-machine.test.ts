/** The phases of restores and removals, from the records as release 0.8.0 stores them. */
import t from 'tap'
import type { Ts } from '../../src/common/ids.js'
import { runNumberOf } from '../../src/meta/files/restore-record.js'
import { parseKeyspaceRestore, restoreChange, type UnfinishedRestore } from '../../src/meta/keyspace-restores.js'
import { defaultKeyspace, keyspaceChange, type KeyspaceState } from '../../src/meta/keyspaces.js'
import { Registry } from '../../src/meta/registry.js'
import * as machine from '../../src/meta/restore-machine.js'

const job = {
  ...{ mode: 'replace', location: '/backups', flags: '', clusterId: '1', backup: 'base', source: 'shop', pointTs: '5' },
  ...{ hasLog: true, isLatest: false, isRelative: false, isAgain: false, beganTs: '9', isDisabled: false },
  ...{ steps: 1, replayedTs: '0' },
}
const own = { name: 'shop', run: 7, hasRaw: true }
const stored: Readonly<Record<string, readonly [KeyspaceState, object?]>> = {
  idle: ['disabled'],
  preparing: ['tombstone', { ...own, job: { ...job, isPreparing: true } }],
  writing: ['tombstone', { ...own, job }],
  written: ['tombstone', { ...own, job: { ...job, isWritten: true }, closedId: 1 }],
  abandoning: ['tombstone', { ...own, run: 0, job: { ...job, isWritten: true } }],
  restored: ['enabled', { ...own, finishedTs: '11', point: '1/shop/5', replacedId: 1, originId: 1 }],
  removing: ['tombstone', { ...own, finishedTs: '11' }],
  removed: ['removed'],
}
const id = 3
function registryIn(phase: string): Registry {
  const [state, restore] = stored[phase]!
  return Registry.of(1, [
    keyspaceChange({ ...defaultKeyspace, id, name: 'shop', state }),
    { table: 'restores', key: String(id), value: restore && JSON.stringify(restore) },
  ])
}
const where = (holds: (registry: Registry) => boolean): string =>
  Object.keys(stored)
    .filter(phase => holds(registryIn(phase)))
    .join(' ')
const sent = parseKeyspaceRestore(id, JSON.stringify({ ...own, job })) as UnfinishedRestore

t.test('each stored record has its phase, and is written in the same form', t => {
  for (const [phase, [, restore]] of Object.entries(stored)) {
    t.equal(machine.phaseOf(registryIn(phase), id), phase)
    const written = restore && restoreChange(parseKeyspaceRestore(id, JSON.stringify(restore))!)
    const flags = { isWritten: phase === 'written', ...(phase === 'preparing' && { isPreparing: true }) }
    const expected = 'job' in (restore ?? {}) ? { ...restore, job: { ...job, ...flags } } : restore
    t.strictSame(written && JSON.parse(written.value), expected)
  }
  t.end()
})

t.test('who may write in each phase', t => {
  const mark = { clusterId: '1', ts: '1', name: 'base', location: '', firstTs: '1', run: 'abcdef012345' }
  const writes = (run: number): string => where(registry => machine.mayWrite(undefined, registry, run))
  t.same([7, 8, 0, machine.removalRunOf(id), machine.removalRunOf(id + 1)].map(writes), [
    'writing',
    '',
    '',
    'abandoning removing',
    '',
  ])
  t.same(
    [mark, { ...mark, run: '' }, undefined].map(one => machine.mayWrite(one, new Registry(), runNumberOf(mark))),
    [true, false, false],
  )
  t.end()
})

t.test('the phases that allow each step', t => {
  const sealing = { ...sent, phase: 'written' } as const
  const removal = (action: string) => (registry: Registry) =>
    machine.lateRemoval(registry, { action, name: 'shop', id }) === undefined
  t.equal(
    where(registry => machine.begin(registry, sent, {}, 1n as Ts).ok),
    'idle restored removed',
  )
  t.equal(
    where(registry => machine.resume(registry, { ...sent, run: 8 }).ok),
    'preparing writing written',
  )
  const resumed = machine.resume(registryIn('preparing'), { ...sent, run: 8 })
  t.match(resumed, { value: [{ value: /"run":8.*"isPreparing":true/ }] }, 'another command waits for the stores too')
  t.same(
    [sent, { ...sent, run: 8 }].map(one => where(registry => machine.confirm(registry, one).length > 0)),
    ['preparing', ''],
  )
  t.equal(
    where(registry => machine.advance(registry, sent).ok),
    'writing',
  )
  t.equal(
    where(registry => machine.advance(registry, sealing).ok),
    'writing written',
  )
  t.equal(
    where(registry => machine.toHandOver(registry, sent, 'close').ok),
    'writing',
  )
  t.equal(
    where(registry => machine.toHandOver(registry, sealing, 'finish').ok),
    'written restored',
  )
  t.equal(where(removal('beginRemoval')), 'idle preparing writing written abandoning restored removing')
  t.equal(where(removal('finishRemoval')), 'abandoning removing removed')
  for (const other of [
    { ...sealing, run: 8 },
    { ...sealing, id: 4 },
  ])
    t.equal(
      where(registry => machine.advance(registry, other).ok || machine.toHandOver(registry, other, 'finish').ok),
      '',
    )
  t.end()
})

t.test('a restore to a point takes its steps in order', t => {
  const ts = 4n as Ts
  const base = machine.pointAfter({}, { pauseTs: ts })
  const log = machine.pointAfter(base, { nextTs: ts })
  t.same([undefined, {}, base, log].map(machine.clusterPhaseOf), ['base', 'clearing', 'base', 'log'])
  t.throws(() => machine.pointAfter({}, { nextTs: ts }), /phase clearing/)
  t.throws(() => machine.pointAfter(log, { pauseTs: ts }), /phase log/)
  t.end()
})
