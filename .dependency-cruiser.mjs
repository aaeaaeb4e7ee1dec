// @ts-check
// The import rules of src/ and bench/, which `npm run tidy` checks. Imports of types, `import()` and generated files count too.
// eslint.config.mjs has the size limits, and says which files may use the operating system without `Env`.

/**
 * What each module of src/ may import besides `common`: whole modules, or the files whose path starts with the given text.
 * A row can name only the modules above it, so modules cannot form a cycle. `*` stands for all of those.
 */
export const modules = {
  common: '',
  meta: '',
  raft: '',
  kvproto: 'meta',
  engine: 'meta raft/types',
  mvcc: 'engine/api',
  wire: 'meta raft/types mvcc/read mvcc/commands',
  transport: 'meta wire',
  store: 'meta raft engine/api engine/batch-writer wire transport/api',
  rawkv: 'engine/api store/api wire/messages transport/api',
  txn: 'meta mvcc engine/api engine/batch-writer store/api wire/messages transport/api',
  pd: 'meta raft engine/api kvproto wire transport/api',
  coprocessor: 'engine mvcc txn/api store/api wire transport/api',
  runtime: 'engine wire transport',
  client: 'meta runtime wire transport rawkv/codec rawkv/limits pd/api',
  logbackup: 'meta engine/api kvproto mvcc pd store/api txn wire transport/api',
  gateway: `meta client coprocessor kvproto logbackup engine/log-codec engine/native engine/sst-export mvcc txn/stream/api wire
    transport/api transport/auth/loopback transport/memory/response-memory transport/sockets/descriptor
    transport/sockets/name-resolver transport/sockets/named-dial rawkv/codec rawkv/limits pd/api`,
  dashboard: 'meta pd wire transport/api rawkv/codec',
  metrics: 'runtime store/api wire transport',
  config: 'meta runtime metrics engine transport store txn pd coprocessor logbackup gateway',
  security: 'meta runtime config engine transport',
  datadir: 'meta runtime config security engine mvcc wire store/api pd gateway/keys/key-view',
  backup: `meta runtime config security client logbackup gateway kvproto engine mvcc wire transport store/api store/config store/ingest-api
    txn rawkv/codec pd/api pd/core/rules`,
  tenancy: 'meta runtime config security engine wire transport store rawkv txn pd coprocessor gateway',
  recovery: 'meta runtime datadir tenancy logbackup engine mvcc wire transport store rawkv pd',
  health: 'meta runtime config client dashboard gateway kvproto wire transport pd',
  http: 'meta runtime config metrics health backup dashboard gateway wire transport store pd',
  api: 'runtime config/toml client transport/tls/credentials pd/api',
  server: '*',
  verify: 'runtime security client mvcc wire transport rawkv/codec pd/api',
  sim: '*',
  supervisor: 'meta runtime config security health http server client gateway engine wire transport pd',
  deploy: 'meta runtime config security health supervisor backup dashboard wire transport pd',
  cli: '*',
}

/** The layers of src/store, from the bottom. A folder may import only from earlier layers, and from the files directly in src/store. */
export const storeLayers = [
  'replica', // the state of one replica
  'context', // the state of the whole store
  'loop', // the turn
  'leadership',
  'split membership health gc liveness',
  'read write snapshot ingest merge',
  'raft-log recovery heartbeat',
  'wiring',
]

/** In these modules, the folders and the files beside them form no cycle. */
export const acyclicModules = ['backup', 'client', 'pd', 'server', 'store', 'txn']

/** @typedef {import('dependency-cruiser').IRegularForbiddenRuleType} Rule */

/** @param {string} name @param {Rule['from']} from @param {Rule['to']} to @returns {Rule} */
const forbid = (name, from, to) => ({ name, severity: 'error', from, to })
/** @param {string} text */
const words = text => text.match(/\S+/g) ?? []

/** @param {Record<string, string>} table */
export const moduleRules = table => Object.entries(table).map(([name, row], at) => {
  const above = Object.keys(table).slice(0, at)
  const targets = row === '*' ? above : words(row)
  const upward = targets.find(target => !above.includes(target.replace(/\/.*/, '')))
  if (upward !== undefined) throw new Error(`the row of ${name} names ${upward}, which is not above it. That could allow a cycle of modules`)
  const allowed = [name, 'common', ...targets].map(target => `^src/${target}${target.includes('/') ? '' : '/'}`)
  return forbid(`imports-of-${name}`, { path: `^src/${name}/` }, { path: '^src/', pathNot: allowed })
})

const storeRules = storeLayers.map((layer, at) => forbid('store-layers', { path: `^src/store/(${words(layer).join('|')})/` },
  { path: '^src/store/.+/', pathNot: ['$1', ...storeLayers.slice(0, at).flatMap(words)].map(folder => `^src/store/${folder}/`) }))
const listedModules = `^src/(${Object.keys(modules).join('|')})/`
const listedLayers = `^src/store/(${storeLayers.flatMap(words).join('|')})/`

/** @type {import('dependency-cruiser').IConfiguration} */
export default {
  forbidden: [
    ...moduleRules(modules),
    forbid('unlisted-module', { path: '^src/.+/', pathNot: listedModules }, {}),
    ...storeRules,
    forbid('store-layers', { path: '^src/store/[^/]+$' }, { path: '^src/store/.+/' }),
    forbid('unlisted-store-layer', { path: '^src/store/.+/', pathNot: listedLayers }, {}),
    // The generated codec and the files that it calls import each other, and `import()` may point back at its importer.
    forbid('file-cycle', { path: '^src/' },
      { circular: true, viaOnly: { pathNot: '/generated/', dependencyTypesNot: ['dynamic-import', 'type-import'] } }),
    forbid('file-cycle', { path: '^bench/' }, { circular: true }),
    forbid('outside-src', { path: '^src/', pathNot: '^src/cli/' }, { pathNot: '^src/', dependencyTypes: ['local'], dependencyTypesNot: ['aliased'] }),
    forbid('bench-imports-test', { path: '^bench/' }, { path: '^test/' }),
    // No other rule sees such an import. A relative import needs its extension, `.js`.
    forbid('unresolved', {}, { path: '^\\.', couldNotResolve: true }),
  ],
  options: {
    tsPreCompilationDeps: true,
    doNotFollow: { path: '^(?!src/|bench/)' },
    skipAnalysisNotInRules: true,
  },
}
