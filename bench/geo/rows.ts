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

const failures = () => import('./failures.js')

export const geoRows: readonly GeoRow[] = [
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
