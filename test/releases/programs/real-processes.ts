import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KarstClient } from '../../../src/index.js'
import { Nodes } from '../nodes.js'
import { libraryOf } from '../releases.js'
import type { Outcome, Program } from './program.js'
import { runProgram } from './run-program.js'

/** Runs a program with a tree's client, on a new cluster of that tree: PD and three stores with default settings. */
export async function runOnProcesses(root: string, program: Program): Promise<Outcome> {
  const { connect } = await libraryOf(root)
  const home = mkdtempSync(join(tmpdir(), 'karst-programs-'))
  const nodes = await Nodes.plan(home, { pd: 1, stores: 3 })
  let client: KarstClient | undefined
  let inspector: KarstClient | undefined
  try {
    await nodes.start(root)
    await nodes.untilReplicated()
    client = await connect({ pd: nodes.pdAddresses })
    inspector = await connect({ pd: nodes.pdAddresses })
    return await runProgram({ client, inspector, nowMs: () => performance.now(), sleep }, program)
  } finally {
    client?.close()
    inspector?.close()
    await nodes.kill()
    rmSync(home, { recursive: true, force: true })
  }
}
