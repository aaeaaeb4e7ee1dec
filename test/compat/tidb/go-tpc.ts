/** go-tpc, which bench/native/go-tpc/go.mod pins. */
import { join } from 'node:path'
import { packageRoot } from '#package'
import type { TidbProcess } from '../../../src/supervisor/tidb-process.js'
import { runProgram } from './programs.js'

const go = (args: readonly string[]): Promise<string> =>
  runProgram('go', args, { cwd: join(packageRoot, 'bench/native/go-tpc'), quiet: true })

/** @returns its output */
export const goTpc = (tidb: TidbProcess, args: readonly string[]): Promise<string> =>
  go(['tool', 'go-tpc', ...args, '--host=127.0.0.1', `--port=${tidb.port}`, '--db=test'])

/** The folder of its source code. */
export const goTpcFolder = async (): Promise<string> =>
  (JSON.parse(await go(['mod', 'download', '-json', 'github.com/pingcap/go-tpc'])) as { Dir: string }).Dir
