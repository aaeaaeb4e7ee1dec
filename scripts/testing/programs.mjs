// @ts-check
// The programs behind `npm test`, `npm run bench` and `npm run compat`. A tool that only maintainers run gets a row here and a line in
// test/TOOLS.md, not a script in package.json, so that `npm run` stays short enough to read.

/** @typedef {{ path: string, args?: readonly string[], setUp?: readonly string[] }} Program  `setUp` has the flags for bootstrap.mjs */

/**
 * For each script, the program that its first argument names, and the program for all other arguments. The names after `test` are flags,
 * because a plain word there selects test files.
 * @type {Record<'test' | 'bench' | 'compat', { usual: Program, named: Record<string, Program> }>}
 */
export const programs = {
  test: {
    usual: { path: 'scripts/test.mjs' },
    named: {
      '--api-faults': { path: 'dist/test/api/faults-main.js' },
      '--asan': { path: 'dist/test/engine/asan-main.js' },
      '--fuzz': { path: 'dist/test/wire/fuzz-main.js' },
      '--fuzz-log': { path: 'dist/test/engine/raft-log-fuzz-main.js' },
      '--injected-bugs': { path: 'scripts/hunt-plants.mjs' },
      '--raft-replay': { path: 'dist/test/raft/replay/main.js' },
      '--tenant-restore': { path: 'dist/test/backup/tenant-restore-main.js' },
      '--reads': { path: 'dist/test/coprocessor/differential/main.js' },
    },
  },
  bench: {
    usual: { path: 'bin/karst.mjs', args: ['bench'], setUp: ['--runtime'] },
    named: {
      api: { path: 'dist/bench/api/main.js' },
      'backup-model': { path: 'dist/bench/backup-model/main.js' },
      'cold-reads': { path: 'dist/bench/cold-reads/main.js' },
      dashboard: { path: 'dist/bench/dashboard/screenshots.js', setUp: ['--browser'] },
      expiry: { path: 'dist/bench/expiry/main.js' },
      figures: { path: 'dist/bench/figures/main.js', setUp: ['--pinned'] },
      postgres: { path: 'dist/bench/postgres/main.js' },
    },
  },
  compat: {
    usual: { path: 'scripts/compat.mjs' },
    named: {
      archive: { path: 'scripts/package/check-archive.mjs', setUp: ['--dist'] },
      everything: { path: 'dist/test/everything/main.js' },
      image: { path: 'scripts/package/check-image.mjs', setUp: ['--dist'] },
      install: { path: 'scripts/package/check-install.mjs' },
      openapi: { path: 'dist/test/api/openapi-main.js' },
      programs: { path: 'dist/test/releases/programs/main.js' },
      'record-release': { path: 'dist/test/releases/record-main.js' },
    },
  },
}

/**
 * @param {keyof typeof programs} script
 * @param {readonly string[]} given  the script's arguments
 * @returns {Required<Program>}
 */
export function chooseProgram(script, given) {
  const { usual, named } = programs[script]
  const [first = '', ...rest] = given
  const program = Object.hasOwn(named, first) ? named[first] : undefined
  const { path, args = [], setUp = [] } = program ?? usual
  return { path, args: [...args, ...(program === undefined ? given : rest)], setUp }
}
