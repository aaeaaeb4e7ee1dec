/** The sentences are those of release 0.6.0. Some quote a name that imitates another sentence. */
import t from 'tap'
import {
  codeOf,
  dialRefusalOf,
  isDiskStall,
  isUnknownPrefix,
  obstaclesIn,
  withSubjects,
} from '../../src/common/old-messages.js'

t.test('an error gets its code from the start of its sentence', async t => {
  const invalid = (reason: string): unknown => codeOf({ kind: 'InvalidArgument', reason })
  const busy = (reason: string): unknown => codeOf({ kind: 'ServerIsBusy', reason, backoffMs: 0 })
  t.equal(invalid('store 4 is a tombstone'), 'StoreTombstone')
  t.equal(
    invalid('store 4 is now run by another process, at tombstone:20160, which was started from a copy of this folder'),
    undefined,
  )
  t.equal(
    invalid('store 4 was started from another copy of this folder, at a:1; this copy is outdated and cannot be used'),
    'OutdatedCopy',
  )
  t.equal(busy('the recipient of the snapshot is busy'), 'RecipientBusy')
  t.equal(busy('too many requests wait for timestamps: this client has used up its share'), 'Throttled')
  t.equal(busy('too many requests: the certificate "timestamps" has used up its share'), undefined)
})

t.test('the name in a certificate does not decide what a refusal means', async t => {
  const phrase = "of the client's TLS certificate is not allowed"
  t.equal(dialRefusalOf(undefined, `the name "app" ${phrase}: add it to security.cert-allowed-cn`), 'NameRefused')
  t.equal(dialRefusalOf(undefined, `the name "a" ${phrase}: " has no role here`), undefined)
  t.equal(dialRefusalOf(undefined, 'plaintext connection to a TLS port: connect with TLS'), 'Tls')
  t.equal(dialRefusalOf(undefined, 'too many connections: the certificate "TLS" has used up its share'), undefined)
})

t.test('a 404 that only quotes the path does not come from an old leader', async t => {
  const error = "PD's leader has no page /standard/pd/api/v1/stores"
  t.ok(isUnknownPrefix(JSON.stringify({ error }), '/standard'))
  t.notOk(isUnknownPrefix(JSON.stringify({ error: `there is no rule ${error}` }), '/standard'))
})

t.test('problems, stalls and obstacles get their fields', async t => {
  t.equal(withSubjects({ text: 'PD member pd-1 would lose its data if it stopped' }).member, 'pd-1')
  t.strictSame(withSubjects({ text: 'store 12 has a full disk' }).storeIds, [12])
  t.equal(withSubjects({ text: 'GC is held by store 3 was the last' }).storeIds, undefined)
  t.ok(isDiskStall({ reason: 'the engine is not responding' }))
  t.notOk(isDiskStall({ reason: 'the ingest fails (the disk is full)' }))
  const obstacles = [
    'all scheduling is paused: resume it',
    'PD would lose its quorum, with 1 of 3 voters left',
    'regions 4 would lose their quorum',
  ]
  t.strictSame(
    obstaclesIn({ obstacles }).map(({ kind }) => kind),
    ['scheduling-paused', 'pd-quorum', 'other'],
  )
})

t.test('a code or a field overrules the sentence', async t => {
  t.equal(codeOf({ kind: 'InvalidArgument', reason: 'store 4 is a tombstone', code: 'OutdatedCopy' }), 'OutdatedCopy')
  t.equal(dialRefusalOf('Other', 'TLS'), undefined)
  t.equal(dialRefusalOf('NameRefused', ''), 'NameRefused')
  t.notOk(isDiskStall({ reason: 'the disk is full', source: 'replica' }))
  t.strictSame(withSubjects({ text: 'store 1 is down', storeIds: [2] }).storeIds, [2])
  t.equal(
    obstaclesIn({ obstacles: ['all scheduling is paused: resume it'], obstacleKinds: ['other'] })[0]!.kind,
    'other',
  )
})
