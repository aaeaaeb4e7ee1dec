import type { ClientReport, Trial } from './trial.js'

interface GeoClient {
  readonly name: string
  readonly about: string
  /** @returns what is missing, if the client cannot run on this machine */
  readonly run: (trial: Trial) => Promise<ClientReport | string>
}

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
