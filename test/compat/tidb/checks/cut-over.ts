import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { installTidb } from '#scripts/install/tidb.mjs'
import { missingForTikv } from '../../../../bench/harness/tools.js'
import { isolateProcess } from '../../../backup/s3-server.js'
import type { Check } from '../main.js'
import { cutOverWithBr, cutOverWithChangefeed } from '../manual/cut-over.js'
import { runProgram } from '../programs.js'

export const check: Check = {
  about:
    'a migration to karst and back under writes, with BR or with TiCDC; prints the pauses: [--tikv FOLDER] [--cdc PATH]',
  run: async args => {
    const { values } = parseArgs({ args, options: { tikv: { type: 'string' }, cdc: { type: 'string' } } })
    const [tikv, cdc] = [values.tikv, values.cdc].map(path => (path === undefined ? undefined : resolve(path)))
    if (tikv !== undefined)
      assert.deepEqual(missingForTikv(tikv), [], `${tikv} must have the executables pd-server and tikv-server`)
    await runProgram('mysql', ['--version'], { quiet: true })
    if (cdc !== undefined) await runProgram(cdc, ['version'], { quiet: true })
    await installTidb('br')
    isolateProcess()
    await (cdc === undefined ? cutOverWithBr(tikv) : cutOverWithChangefeed(tikv, cdc))
  },
}
