// An overloaded store sends mostly errors. If they cost more than successes, it never works off its queue.
import { setFlagsFromString } from 'node:v8'
import { runInThisContext } from 'node:vm'
import t from 'tap'
import { regionId } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { flattenKeyError } from '../../src/wire/txn-variants.js'
import { flattenServerError } from '../../src/wire/variants.js'

setFlagsFromString('--allow-natives-syntax')
const haveSameClass = runInThisContext('(left, right) => %HaveSameMap(left, right)') as (
  left: object,
  right: object,
) => boolean

const key = Uint8Array.of(1)
const base = { kept: 1 }
const makers: Record<string, () => object> = {
  DeadlineExceeded: () => flattenServerError({ kind: 'DeadlineExceeded' }),
  ServerIsBusy: () => flattenServerError({ kind: 'ServerIsBusy', reason: 'full', backoffMs: 20 }),
  NotLeader: () => flattenServerError({ kind: 'NotLeader', regionId: regionId(1), leader: undefined }),
  LimitExceeded: () => flattenServerError({ kind: 'LimitExceeded', limit: 'keyBytesMax', actual: 2, max: 1 }),
  AlreadyExist: () => flattenKeyError({ kind: 'AlreadyExist', key }),
  TxnNotFound: () => flattenKeyError({ kind: 'TxnNotFound', startTs: tsZero, primaryKey: key }),
  'a spread that adds a property': () => ({ ...base, added: 4 }),
}

t.test('objects that are built for each response share a hidden class', async t => {
  for (const [name, make] of Object.entries(makers)) {
    const made = Array.from({ length: 1_000 }, make)
    t.ok(haveSameClass(made.at(-1)!, made.at(-2)!), name)
  }
})
