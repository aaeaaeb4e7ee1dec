import assert from 'node:assert/strict'
import { exchangeWithTikv } from '../br-with-tikv.js'
import type { Check } from '../main.js'

export const check: Check = {
  about: 'BR from a real TiKV to karst, and on to a new TiKV: FOLDER [sql] [raw] [txn]',
  run: async ([folder, ...parts]) => {
    assert.ok(folder !== undefined, 'name the folder that holds pd-server and tikv-server')
    await exchangeWithTikv(folder, parts)
  },
}
