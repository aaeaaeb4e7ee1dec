/**
 * The programs of docs/develop, from their pages' own text, on a simulated cluster under faults. Before some of their statements, a store
 * that leads a region also hangs. The cluster recovers within the default timeout, so each must print what its page states.
 */
import assert from 'node:assert/strict'
import { format } from 'node:util'
import t from 'tap'
import * as zod from 'zod'
import * as karst from '../../src/client/connect/client-exports.js'
import { toSettings } from '../../src/sim/program/options.js'
import { ProgramRun } from '../../src/sim/program/run.js'
import type { Stage } from '../../src/sim/program/scenario.js'
import { rounds } from '../long.js'
import { codeBlocks, read } from './markdown.js'

type Program = (modules: object, console: object, beforeStatement: () => Promise<void>) => Promise<void>
const AsyncFunction = (async () => undefined).constructor as new (...texts: string[]) => Program
const hangMs = 4_500

/** The page's program as a function, and its output. The simulator's clients publish no traces, so that example is left out. */
function programOf(page: string): { readonly program: Program; readonly expected: string[] } {
  const text = codeBlocks(read(`docs/develop/${page}.md`), 'js')
    .filter(block => !block.includes('node:diagnostics_channel'))
    .join('\n')
  const body = text
    .replace(/^import (\{.*\}) from '(\w+)'/gm, 'const $1 = modules.$2')
    .replace(/^( *)(?=await |for await )|^(?=const .*await |console\.log\(.*await )/gm, '$1await beforeStatement(); ')
  const expected = [...text.matchAll(/\/\/ → (.*)$/gm)].map(match => match[1]!)
  return { program: new AsyncFunction('modules', 'console', 'beforeStatement', body), expected }
}

/** @returns why the seed has failed @param hangShare  the share of the statements before which a store hangs */
async function runSeed(page: string, seed: number, hangShare: number): Promise<unknown> {
  const { program, expected } = programOf(page)
  async function reader({ client, random, sleep }: Stage): Promise<void> {
    const printed: string[] = []
    const cluster = { pdAddresses: [], client: () => client, close: () => undefined }
    const modules = { zod, karst: { ...karst, startCluster: () => cluster, connect: () => client } }
    const beforeStatement = async (): Promise<void> => {
      await sleep(random() * 100)
      const { world } = run
      if (!random.chance(hangShare)) return
      const findLeaders = (): ReturnType<typeof world.infos> =>
        world.infos().filter(({ info }) => info.role === 'leader')
      while (world.nodes.some(node => node.isFrozen) || findLeaders().length === 0) await sleep(500)
      const leaders = findLeaders()
      const { node } = random.pick(leaders).host
      node.freeze('wait')
      world.scheduler.after(hangMs, () => node.thaw())
    }
    try {
      await program(modules, { log: (...values: unknown[]) => printed.push(format(...values)) }, beforeStatement)
    } catch (error) {
      // That page shows raw writes that cannot be repeated, and explains this error. What came before it must still be right.
      const isRawWrite = error instanceof karst.UndeterminedError && !(error instanceof karst.CommitUndeterminedError)
      if (page !== 'client' || !isRawWrite) throw error
      expected.length = printed.length
    }
    assert.deepEqual(printed, expected)
  }
  const options = { stores: 3, pd: 1, faultsMs: 1_500, timeoutMs: 600_000 }
  const run: ProgramRun<undefined> = new ProgramRun({ actors: [reader] }, toSettings(options, seed), seed)
  return (await run.play()).breach?.cause
}

for (const page of ['client', 'transactions', 'values', 'watches', 'locks', 'tables', 'altering-tables']) {
  void t.test(`docs/develop/${page}.md`, async t => {
    for (let seed = 1; seed <= rounds(1, 30); seed++)
      t.equal(await runSeed(page, seed, page === 'watches' ? 1 : 0.15), undefined, `seed ${seed}`)
  })
}
