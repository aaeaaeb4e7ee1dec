/** The reads that a prewrite carries follow a tenant's rules, like its other keys. */
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { spaceOf, Tenant } from '../../src/common/tenant.js'
import type { Requests } from '../../src/wire/messages.js'
import { tenantRules } from '../../src/wire/tenant-rules.js'
import type { CarriedReads } from '../../src/wire/txn-messages.js'
import { put } from '../txn/stores.js'
import { prewriteOf } from '../txn/test-client.js'

const keyIn = (keyspace: number): Uint8Array => utf8(`x\0\0${String.fromCharCode(keyspace)}k`)

function isAdmitted(reads: CarriedReads): boolean {
  const rule = tenantRules.KvPrewrite
  const request = prewriteOf(ts(1n), [put('', '', { key: keyIn(5) })], { readTs: ts(1n), ...reads })
  const tenant = new Tenant('app', new Map([[5, 'read-write']]))
  return rule !== 'refused' && typeof rule.admit(request as Requests['KvPrewrite'], tenant, 'KvPrewrite') !== 'string'
}

void t.test("a tenant's prewrite may name reads only in its keyspace", async t => {
  const own = spaceOf('txn', 5)
  const other = spaceOf('txn', 6)
  t.ok(isAdmitted({ readKeys: [keyIn(5)], readBounds: [own.start, own.end] }))
  t.notOk(isAdmitted({ readKeys: [keyIn(5), keyIn(6)] }))
  t.notOk(isAdmitted({ readBounds: [other.start, other.end] }))
  t.notOk(isAdmitted({ readBounds: [own.start, other.end] }))
})
