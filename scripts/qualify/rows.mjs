// @ts-check
// The long checks that qualify a release, in the order in which they run.

/**
 * @typedef {object} Row
 * @property {string} name
 * @property {string} command  for `sh`, in the root of the checkout. It must exit with 0 only if the check has passed
 * @property {number} minutes  an estimate for two cores without builds, not a measurement. The time limit follows from it
 * @property {readonly string[]} [programs]  those that must be in PATH
 * @property {readonly string[]} [paths]  variables that must name a file or a folder
 * @property {readonly string[]} [files]  those that such a folder must have
 * @property {number} [gib]  the free space that it needs in `dataFolder`
 * @property {boolean} [isPackaged]  it builds a package, whose servers have the pinned runtime, and needs root. Its own `node` is the
 *   machine's, because a bootstrap on another Node would install all npm packages again
 */

/** For a row's large files. It is deleted before and after each row. */
export const dataFolder = 'karst-data/qualify/data'

// These start their programs directly. `npm test` and `npm run` would first bootstrap the checkout again, for the pinned Node.
const karst = 'bin/karst.mjs'
const compat = 'node scripts/compat.mjs'
const [go, sql] = [['go'], ['go', 'mysql']]
/** For the build of the previous release, with the runtime that it shipped with. */
const release = ['tar', 'micromamba']
const suite = { programs: go, files: ['integration_tests/go.mod'] }

/** @type {readonly Row[]} */
export const rows = [
  { name: 'fuzz', minutes: 1, command: 'node dist/test/wire/fuzz-main.js --count 1000 --live 50000' },
  { name: 'fuzz-log', minutes: 1, command: 'node dist/test/engine/raft-log-fuzz-main.js --count 20000' },
  { name: 'engine-model', minutes: 6, command: 'node dist/test/engine/model/main.js --seeds 500' },
  { name: 'reads', minutes: 6, command: 'node dist/test/coprocessor/differential/main.js --seeds 500' },
  { name: 'kills', minutes: 3, command: `${karst} verify kills --rounds 40` },
  { name: 'tso', minutes: 3, command: `${karst} verify tso --rounds 30` },
  { name: 'append', minutes: 2, command: `${karst} verify append --seconds 90 --faults all` },
  { name: 'bank', minutes: 2, command: `${karst} verify bank --seconds 90 --faults all` },
  { name: 'api-faults', minutes: 3, command: 'node dist/test/api/faults-main.js --seconds 120' },
  { name: 'openapi', minutes: 4, programs: ['python3'], command: 'node dist/test/api/openapi-main.js' },
  { name: 'upgrade', minutes: 8, programs: release, command: 'node dist/test/releases/upgrade-main.js' },

  // The simulator uses one core, so two halves run at once.
  { name: 'sim', minutes: 20, command: `${karst} sim --level cluster --seeds 100 & ${karst} sim --level cluster --from 101 --seeds 100 && wait $!` },
  { name: 'sim-disks', minutes: 10, command: `${karst} sim --level cluster --seeds 50 --disks` },
  { name: 'sim-locks', minutes: 5, command: `${karst} sim scenario locks --seeds 100` },
  { name: 'sim-indexes', minutes: 5, command: `${karst} sim scenario indexes --seeds 100` },
  { name: 'sim-expiry', minutes: 10, command: `${karst} sim scenario expiry --seeds 100` },
  // The bugs that are left out are compiled against the system's RocksDB, or compared with the addon for it.
  { name: 'injected-bugs', minutes: 25, command: "node scripts/hunt-plants.mjs --except '^(native|model|reads)-'" },

  { name: 'client-go', minutes: 5, programs: go, command: `${compat} client-go --faults` },
  { name: 'client-go-suite', minutes: 5, ...suite, paths: ['QUALIFY_CLIENT_GO'], command: `${compat} client-go-suite "$QUALIFY_CLIENT_GO"` },
  { name: 'client-go-master', minutes: 5, ...suite, paths: ['QUALIFY_CLIENT_GO_MASTER'],
    command: `${compat} client-go-suite "$QUALIFY_CLIENT_GO_MASTER"` },

  { name: 'tidb', minutes: 15, programs: ['go', 'curl'], command: `${compat} tidb` },
  { name: 'tidb-random', minutes: 8, programs: go, command: `${compat} tidb random --seeds 100` },
  { name: 'copr-test', minutes: 8, programs: go, paths: ['QUALIFY_COPR_TEST'], command: `${compat} tidb copr-test "$QUALIFY_COPR_TEST"` },
  { name: 'tpch', minutes: 4, programs: ['go', 'python3'], command: `${compat} tidb tpch` },
  { name: 'import', minutes: 4, programs: go, command: `${compat} tidb import` },
  { name: 'add-index', minutes: 2, programs: go, command: `${compat} tidb add-index` },
  { name: 'tidb-backup', minutes: 2, programs: go, command: `${compat} tidb backup` },
  { name: 'keyspaces', minutes: 5, programs: ['go'], command: `${compat} tidb keyspaces` },
  { name: 'br', minutes: 10, programs: [...sql, 'micromamba'], command: `${compat} tidb br` },
  { name: 'pitr', minutes: 10, programs: [...sql, 'micromamba'], command: `${compat} tidb pitr` },
  { name: 'cut-over', minutes: 3, programs: sql, command: `${compat} tidb cut-over` },
  { name: 'ticdc', minutes: 12, programs: sql, paths: ['QUALIFY_CDC'], command: `${compat} tidb ticdc "$QUALIFY_CDC"` },
  { name: 'br-tikv', minutes: 4, programs: go, paths: ['QUALIFY_TIKV'], files: ['pd-server', 'tikv-server'],
    command: `${compat} tidb br-tikv "$QUALIFY_TIKV"` },

  { name: 'archive', minutes: 3, isPackaged: true, programs: ['debootstrap'], command: 'npm run compat -- archive' },
  { name: 'image', minutes: 3, isPackaged: true, programs: ['buildah', 'curl', 'debootstrap', 'ip', 'micromamba'],
    command: 'npm run compat -- image' },
  { name: 'deb', minutes: 4, isPackaged: true, programs: ['debootstrap', 'systemd-nspawn', 'dpkg-deb'], command: 'npm run check:deb' },
  { name: 'cluster', minutes: 45, isPackaged: true, programs: ['debootstrap', 'systemd-nspawn', 'ip', 'dpkg-shlibdeps', 'ssh-keygen', 'go'],
    command: 'npm run check:cluster' },

  { name: 'everything', minutes: 80, programs: [...release, 'go', 'cc'], command: 'node dist/test/everything/main.js --regions 2000' },
  { name: 'soak', minutes: 65, programs: ['go'], command: `${karst} bench soak --dir ${dataFolder}` },
  { name: 'scale', minutes: 20, gib: 45, programs: ['prlimit'], command: `${karst} bench scale --in-flight 4 --dir ${dataFolder}` },
  { name: 'sustained', minutes: 70, gib: 50, command: `${karst} bench sustained --dir ${dataFolder}` },
]
