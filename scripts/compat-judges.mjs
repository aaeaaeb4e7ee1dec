/** Who judges (scripts/compat.mjs): how each program is built, and what it is run with, on which clusters. */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import grpc from '@grpc/grpc-js'
import { encodeBytes } from '../dist/src/common/encoding/memcomparable.js'
import { codecOf } from '../dist/src/kvproto/proto-codec.js'
import { defaultClients } from './compat/default-clients.mjs'

const compat = join(dirname(fileURLToPath(import.meta.url)), '..', 'test', 'compat')
const missingExitCode = 3

export const fail = (text, code = 2) => {
  console.error(text)
  process.exit(code)
}

// —— Go

function buildGo(name, folder, what) {
  if (spawnSync('go', ['version']).status !== 0) {
    fail(`${name} needs Go, and there is none: https://go.dev/dl (1.23 or later), or apt install golang`, missingExitCode)
  }
  const program = join(folder, name)
  const { status } = spawnSync('go', ['build', '-o', program, ...what], { cwd: join(compat, name), stdio: 'inherit' })
  if (status !== 0) fail(`${name} does not build`)
  return program
}

/** Without keyspaces raw keys and transactions have clusters of their own, as with TiKV. */
function goClusters(program, { api, withFaults, args }) {
  const runs = more => pd => [{ program, args: ['-pd', pd, ...more, ...(withFaults ? ['-faults'] : []), ...args] }]
  // Without faults a stall of a busy machine shall not be one.
  const patient = withFaults ? [] : ['raftstore.raft-election-timeout-ticks=50']
  if (api === '2') return [{ settings: patient, runs: runs([]) }]
  const version = api === '1' ? ['storage.api-version=1'] : patient
  const borders = [...'bcdefghijklmnoprstw'].map(letter => Buffer.from(letter))
  return [
    { settings: [...version, 'storage.enable-ttl=true'], prepare: pd => split(pd, borders), runs: runs(['-api', '1', '-keys', 'raw']) },
    { settings: version, prepare: pd => split(pd, borders.map(encodeBytes)), runs: runs(['-api', '1', '-keys', 'txn']) },
  ]
}

const mixes = {
  a: { readproportion: 0.5, updateproportion: 0.5 },
  b: { readproportion: 0.95, updateproportion: 0.05 },
  c: { readproportion: 1 },
  d: { readproportion: 0.95, insertproportion: 0.05, requestdistribution: 'latest' },
  e: { scanproportion: 0.95, insertproportion: 0.05, maxscanlength: 50 },
  f: { readproportion: 0.5, readmodifywriteproportion: 0.5 },
}

/**
 * YCSB's workloads, raw and in transactions. Rows are made from their keys, and what is read must be what was made. Any error fails
 * the run, so transactions that update rows use one thread: go-ycsb counts a write conflict as an error, and does not retry it.
 */
function ycsbClusters(program, { workload, args }) {
  const run = (pd, type, what, mix) => ({
    program, failure: /_ERROR/, args: [what, 'tikv', ...Object.entries({
      'tikv.pd': pd, 'tikv.type': type, 'debug.pprof': '127.0.0.1:0', workload: 'core', dataintegrity: true, fieldcount: 1,
      fieldlength: 100, recordcount: 500, operationcount: 1_000, readproportion: 0, updateproportion: 0, ...mix,
      threadcount: type === 'txn' && (mix.updateproportion || mix.readmodifywriteproportion) ? 1 : 16,
    }).flatMap(([key, value]) => ['-p', `${key}=${value}`]), ...args],
  })
  const chosen = workload === undefined ? Object.values(mixes) : [mixes[workload] ?? fail('workloads are a to f')]
  return ['raw', 'txn'].map(type => ({ runs: pd => [run(pd, type, 'load', {}), ...chosen.map(mix => run(pd, type, 'run', mix))] }))
}

// —— Rust

/** The tests travel in the crate, so they are compiled where cargo has put it. What was compiled is kept. */
function buildRust() {
  const target = process.env.CARGO_TARGET_DIR ?? join(tmpdir(), 'karst-client-rust')
  const folder = join(target, 'package')
  mkdirSync(folder, { recursive: true })
  cpSync(join(compat, 'client-rust'), folder, { recursive: true, preserveTimestamps: true })
  const cargo = what => {
    const { status, stdout, error } = spawnSync('cargo', ['test', '--locked', '--no-run', '--message-format=json-render-diagnostics', ...what], {
      cwd: folder, env: { ...process.env, CARGO_TARGET_DIR: target }, stdio: ['ignore', 'pipe', 'inherit'], encoding: 'utf8', maxBuffer: 1 << 28,
    })
    if (error !== undefined) fail('client-rust needs cargo, and there is none: https://rustup.rs, or apt install cargo', missingExitCode)
    if (status !== 0) fail('client-rust does not build')
    return stdout.trim().split('\n').map(line => JSON.parse(line))
  }
  const { manifest_path: manifest } = cargo(['--lib']).find(one => one.target?.name === 'tikv_client')
  rmSync(join(folder, 'tests'), { force: true })
  symlinkSync(join(dirname(manifest), 'tests'), join(folder, 'tests'))
  return cargo(['--tests']).flatMap(one => one.target?.kind[0] === 'test' && one.executable ? [one.executable] : []).sort().reverse()
}

/** This client gives up after a second, and its tests take every error for the last word. These say: ask again, or nobody knows. */
const rustRetryable = new RegExp([
  'Connection ?[Rr](efused|eset)', 'BrokenPipe', 'code: Unavailable', 'not_leader: Some', 'LeaderNotFound', 'UndeterminedError', 'out of time',
  // What a test says in place of any error that it meets inside a transaction. A wrong value is a failed assertion, and never this.
  'Dropping an active transaction',
].join('|'))
/** It repeats a failed scan of locks over all regions behind the one that failed, each of them so: a dead store may make that endless. */
const rustTestMsMax = name => name === 'raw_large_batch_put' ? 180_000 : 40_000

const testsOf = (program, args) => spawnSync(program, ['--list', ...args], { encoding: 'utf8' }).stdout.match(/^\S+(?=: test$)/gm) ?? []

const isOfDefaults = program => /\/defaults-\w+$/.test(program)

/** Under faults each test runs alone, and again when it has ended in such an error. */
const rustClusters = (programs, { args, withFaults }) => [...(withFaults ? [] : ['raw_', 'txn_']).map(mode => ({
  runs: pd => [{ program: programs.find(isOfDefaults), args: ['--test-threads=1', mode], env: { PD_ADDRS: pd } }],
})), {
  settings: ['storage.api-version=2'],
  prepare: splitWidely,
  runs: pd => programs.filter(program => !isOfDefaults(program)).flatMap(program => {
    const env = { PD_ADDRS: pd, MULTI_REGION: '1' }
    return withFaults ? testsOf(program, args).map(name => ({ program, args: ['--exact', name], env, retryable: rustRetryable, timeout: rustTestMsMax(name) }))
      : [{ program, args: ['--test-threads=1', ...args], env }]
  }),
}]

/**
 * Its tests wait for regions to have split by themselves, at transactional keys of four bytes. Raw keys stay in one: downwards this client puts
 * the rows of several together in a wrong order.
 */
const splits = 40

function splitWidely(pd) {
  return split(pd, Array.from({ length: splits }, (_, at) => {
    const key = Buffer.from('x\0\0\0\0\0\0\0')
    key.writeUInt32BE(Math.floor(at * 2 ** 32 / splits), 4)
    return encodeBytes(key)
  }))
}

async function split(pd, splitKeys) {
  const client = new grpc.Client(pd.split(',')[0].replace('http://', ''), grpc.credentials.createInsecure())
  const request = codecOf('pdpb.SplitRegionsRequest')
  const ask = () => new Promise((resolve, reject) => {
    client.makeUnaryRequest('/pdpb.PD/SplitRegions', message => request.encode(message), codecOf('pdpb.SplitRegionsResponse').decode, { splitKeys },
      (error, answer) => { error === null ? resolve(answer.finishedPercentage) : reject(error) })
  })
  while (await ask() < 100n);
  client.close()
}

/** Each builds its programs, and says on which clusters they run. */
export const judges = {
  'client-go': {
    about: 'TiKV\'s own Go client, of the generation of TiDB 8.5.0', clusters: goClusters,
    build: folder => buildGo('client-go', folder, ['.']),
  },
  'client-go-next': {
    about: 'the same cases on the client of TiDB 8.5.6', clusters: goClusters,
    build: folder => buildGo('client-go', folder, ['-modfile=next.mod', '-tags=next', '.']),
  },
  'client-rust': {
    about: 'the tests that travel in TiKV\'s Rust client', clusters: rustClusters, build: buildRust,
  },
  'go-ycsb': {
    about: 'YCSB\'s workloads, raw and in transactions, on a client of 2022', clusters: ycsbClusters,
    build: folder => buildGo('go-ycsb', folder, ['github.com/pingcap/go-ycsb/cmd/go-ycsb']),
  },
  ...defaultClients,
}
