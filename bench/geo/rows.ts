import type { ClientReport, Outcome } from './outcomes.js'
import type { Trial } from './trial.js'

/** A situation with a required result. It starts on a settled cluster, and need not restore the network. */
export interface GeoRow {
  readonly name: string
  readonly situation: string
  readonly required: string
  /** Loaded when asked for. */
  readonly run: (trial: Trial) => Promise<Outcome>
}

/** The round trips of one client. They are reported, and nothing is required of them. */
export interface GeoClient {
  readonly name: string
  readonly about: string
  /** @returns what is missing, if the client cannot run on this machine */
  readonly run: (trial: Trial) => Promise<ClientReport | string>
}

const [bulk, reads, failures] = [() => import('./bulk.js'), () => import('./reads.js'), () => import('./failures.js')]

export const geoRows: readonly GeoRow[] = [
  {
    name: 'fresh-read',
    situation: 'a fresh snapshot read of one key from c',
    required: '1 long round trip',
    run: async trial => await (await reads()).freshRead(trial),
  },
  {
    name: 'transaction',
    situation: 'a transaction that reads and writes one key, from c',
    required: 'at most 3 long round trips',
    run: async trial => await (await reads()).transaction(trial),
  },
  {
    name: 'large-value',
    situation: 'one value of 6 MB, written in a; 8 Mbit/s to c',
    required: 'arrives once, within 7.5 s',
    run: async trial => await (await bulk()).largeValue(trial),
  },
  {
    name: 'large-client',
    situation: 'a client in c writes and reads 6 MB at 8 Mbit/s',
    required: 'each is sent once',
    run: async trial => await (await bulk()).largeClient(trial),
  },
  {
    name: 'bulk',
    situation: 'one put of 6 MB; 60 ms and 20 Mbit/s between all zones',
    required: "no election; other regions' writes take at most 60 ms longer",
    run: async trial => await (await bulk()).besideBulk(trial),
  },
  {
    name: 'stale-read',
    situation: 'agoMs: 20000, readFrom: nearest in c, which is then cut off',
    required: 'local, also for a new client, until the data is too old (17 to 20 s)',
    run: async trial => await (await reads()).staleRead(trial),
  },
  {
    name: 'rebuild',
    situation: "the replica in the client's zone is rebuilt",
    required: 'local again within 10 s',
    run: async trial => await (await reads()).rebuild(trial),
  },
  {
    name: 'pd-restart',
    situation: "PD's leader in a restarts",
    required: 'a leads again; no long round trip from a',
    run: async trial => await (await failures()).pdRestart(trial),
  },
  {
    name: 'one-way',
    situation: 'a drops packets to b; c reaches both',
    required: 'clients in b are served',
    run: async trial => await (await failures()).oneWay(trial),
  },
  {
    name: 'flapping',
    situation: 'a is cut off for 3 s and back for 3 s, five times',
    required: 'leaders return only once a is stable; b stalls once',
    run: async trial => await (await failures()).flapping(trial),
  },
  {
    name: 'zone-loss',
    situation: 'each zone in turn is cut off',
    required: 'transactions commit again within 10 s',
    run: async trial => await (await failures()).zoneLoss(trial),
  },
  {
    name: 'compression',
    situation: 'bytes between zones for JSON rows',
    required: 'at most half of those without compression',
    run: async trial => await (await import('./compression.js')).compression(trial),
  },
]

export const geoClients: readonly GeoClient[] = [
  {
    name: 'karst',
    about: "round trips of karst's client from each zone",
    run: async trial => await (await import('./requests.js')).ownClient(trial),
  },
  {
    name: 'client-go',
    about: 'the same for client-go, and its forwarding; needs Go and a checkout',
    run: async trial => await (await import('./client-go.js')).clientGo(trial),
  },
  {
    name: 'tidb',
    about: 'the same for TiDB in c; needs KARST_TIDB, or the TiDB that playground --tidb builds',
    run: async trial => await (await import('./tidb.js')).tidb(trial),
  },
]
