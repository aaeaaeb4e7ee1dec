// @ts-check
// The flags and variables that make Node cheaper for tests, which start thousands of processes and run most code only briefly.
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'

/** Most test code runs too briefly to repay deep inlining, and each cluster that a test drops would take optimized code with it. */
const v8Flags = ['--initial-old-space-size=512', '--retain-maps-for-n-gc=1000', '--no-flush-bytecode', '--no-allocation-site-pretenuring',
  '--no-parallel-scavenge', '--max-inlined-bytecode-size=100', '--max-inlined-bytecode-size-cumulative=120', '--no-turbo-loop-peeling']

/**
 * For a process that runs test files. Node exits on a flag that its V8 lacks, so only the versions on which they were measured get them.
 * @param {string} version  of Node
 */
export const testFlags = version =>
  ['--max-semi-space-size=32', '--min-semi-space-size=16', ...([20, 24].includes(parseInt(version)) ? v8Flags : [])]

/**
 * For that process and its children.
 * @param {string} version  of Node
 * @returns {NodeJS.ProcessEnv}
 */
export function testEnvironment(version) {
  const { NODE_OPTIONS: options = '', KARST_COVERAGE: coverage, KARST_TEST_LONG: long } = process.env
  return {
    KARST_FAST_START: '1',
    // Node 22 and later keep the bytecode of modules here. Such bytecode has no counters for coverage.
    ...(coverage === undefined && { NODE_COMPILE_CACHE: join(packageRoot, 'dist/compile-cache') }),
    ...process.env,
    // Node parses these certificates at every start, for 80 ms, and the tests connect only to loopback.
    NODE_EXTRA_CA_CERTS: undefined,
    KARST_JOB_QUEUE: undefined,
    // Otherwise each store starts Node a second time, to set this default. e2e/memory-options tests that restart.
    ...(parseInt(version) === 24 && long !== '1' && { NODE_OPTIONS: `--max-semi-space-size=16 ${options}` }),
  }
}
