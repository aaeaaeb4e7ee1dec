// @ts-check
// The flags and variables that make Node cheaper for tests, which start thousands of processes and run most code only briefly.
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'

/** Most test code runs too briefly to repay deep inlining, and each cluster that a test drops would take optimized code with it. */
const v8Flags = ['--initial-old-space-size=512', '--retain-maps-for-n-gc=1000', '--no-flush-bytecode', '--no-allocation-site-pretenuring',
  '--no-parallel-scavenge', '--max-inlined-bytecode-size=100', '--max-inlined-bytecode-size-cumulative=120', '--no-turbo-loop-peeling']

/**
 * For a process that runs test files. Node exits on a flag that its V8 lacks, so only the version on which they were tried gets them.
 * @param {string} version  of Node
 */
export const testFlags = version =>
  ['--max-semi-space-size=32', '--min-semi-space-size=16', ...(parseInt(version) === 26 ? v8Flags : [])]

/**
 * conda-forge builds Node without its startup snapshot, so every process and worker thread compiles Node's own modules again. The
 * snapshot of an empty program has their bytecode. `npm run test:long` and coverage runs use Node as it is.
 * @param {{ path: string, version: string }} node
 * @returns {string | undefined} the snapshot's path, if this run should use one
 */
export function buildStartupSnapshot({ path, version }) {
  if (process.env['KARST_TEST_LONG'] === '1' || process.env['NODE_V8_COVERAGE'] !== undefined) return undefined
  // Two builds differ, and the caches of bytecode depend on the snapshot, so it is kept for as long as the executable.
  const target = join(packageRoot, `dist/startup-${version}-${statSync(path).mtimeMs}.blob`)
  if (existsSync(target)) return target
  const hasOwn = execFileSync(path, ['-p', 'String(process.config.variables.node_use_node_snapshot)'], { encoding: 'utf8' }).trim()
  if (hasOwn !== 'false') return undefined
  const folder = mkdtempSync(join(packageRoot, 'dist/startup-'))
  try {
    writeFileSync(join(folder, 'empty.cjs'), '')
    // Without a snapshot, processes only start slower.
    if (spawnSync(path, ['--build-snapshot', 'empty.cjs'], { cwd: folder, env: {}, stdio: 'inherit' }).status !== 0) return undefined
    renameSync(join(folder, 'snapshot.blob'), target)
    return target
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/**
 * For a process that runs test files, and for its children.
 * @param {string} [snapshot]  from `buildStartupSnapshot`
 * @returns {NodeJS.ProcessEnv}
 */
export function testEnvironment(snapshot) {
  const { NODE_OPTIONS: given = '', NODE_V8_COVERAGE: coverage, KARST_TEST_LONG: long } = process.env
  const options = snapshot === undefined ? given : `--snapshot-blob=${JSON.stringify(snapshot)} ${given}`
  return {
    KARST_FAST_START: '1',
    // Node keeps the bytecode of modules here. Such bytecode has no counters for coverage.
    ...(coverage === undefined && { NODE_COMPILE_CACHE: join(packageRoot, 'dist/compile-cache') }),
    ...process.env,
    // Node parses these certificates at every start, for 80 ms, and the tests connect only to loopback.
    NODE_EXTRA_CA_CERTS: undefined,
    KARST_JOB_QUEUE: undefined,
    // Otherwise each store starts Node a second time, to set this default. e2e/memory-options tests that restart.
    ...(long !== '1' && { NODE_OPTIONS: `--max-semi-space-size=16 ${options}` }),
  }
}
