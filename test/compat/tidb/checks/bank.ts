import { parseArgs } from 'node:util'
import { runBank } from '../bank.js'
import { withStoreKills } from '../faults.js'
import { Testbed } from '../kit.js'
import type { Check } from '../main.js'

export const check: Check = {
  about: 'bank transfers through two TiDB servers while stores are killed [--seconds 60]',
  isDefault: true,
  run: args =>
    Testbed.run(async testbed => {
      const seconds = Number(parseArgs({ args, options: { seconds: { type: 'string' } } }).values.seconds ?? 60)
      await runBank(testbed, seconds, work => withStoreKills(testbed.cluster!, 15_000, work))
    }),
}
