// @ts-check
// The clients of `npm run compat` that run with default settings only: Java, Python and etcdctl.
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'

const sources = join(packageRoot, 'test/compat')

/** @param {string} program @param {readonly string[]} args */
function run(program, args) {
  try {
    execFileSync(program, args, { stdio: 'inherit' })
  } catch (error) {
    const isMissing = /** @type {NodeJS.ErrnoException} */ (error).code === 'ENOENT'
    console.error(isMissing ? `this check needs ${program}, which is not installed` : `${program} ${args.join(' ')} failed`)
    process.exit(isMissing ? 3 : 2)
  }
}

/**
 * As with TiKV, raw and transactional API V1 clients each get a cluster.
 * @param {readonly string[]} command
 */
const rawAndTransactional = ([program, ...args]) =>
  ['raw', 'txn'].map(mode => ({ runs: (/** @type {string} */ pd) => [{ program, args: [...args, mode, pd] }] }))

export const defaultClients = {
  java: {
    about: 'TiKV\'s Java client (needs Maven and a JDK)', clusters: rawAndTransactional,
    build: (/** @type {string} */ folder) => {
      run('mvn', ['--quiet', '--file', join(sources, 'java/pom.xml'), 'dependency:copy-dependencies', `-DoutputDirectory=${folder}`])
      return ['java', '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn', '-cp', join(folder, '*'), join(sources, 'java/Defaults.java')]
    },
  },
  python: {
    about: 'TiKV\'s Python client (needs Python 3.11)', clusters: rawAndTransactional,
    build: (/** @type {string} */ folder) => {
      run('python3', ['-m', 'venv', folder])
      run(join(folder, 'bin/pip'), ['install', '--quiet', '--requirement', join(sources, 'python/requirements.txt')])
      return [join(folder, 'bin/python'), join(sources, 'python/defaults.py')]
    },
  },
  etcdctl: {
    about: 'etcd\'s command line, and a comparison with a real etcd (Debian: etcd-client, etcd-server)',
    build: () => { run('etcdctl', ['version']) },
    clusters: () => [{
      runs: (/** @type {string} */ pd) => [
        { program: process.execPath, args: [join(packageRoot, 'dist/test/compat/etcdctl.js'), pd] },
        { program: process.execPath, args: [join(packageRoot, 'dist/test/compat/etcd-differential.js')] },
      ],
    }],
  },
}
