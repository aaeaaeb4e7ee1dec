// @ts-check
// One seed of the simulator, whose client has to be the class that `karst` exports.
import assert from 'node:assert/strict'
import { InvalidArgumentError } from 'karst'
import { simulate } from 'karst/sim'

let value = ''
await simulate({ seed: 1, faults: false }, async ({ client }) => {
  await client.transact(txn => { txn.put('key', 'value') })
  value = new TextDecoder().decode(await client.snapshot().get('key'))
})
assert.equal(value, 'value')
await assert.rejects(simulate({ seeds: -1 }, async () => {}), InvalidArgumentError)
