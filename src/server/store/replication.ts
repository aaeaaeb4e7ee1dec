import { validateBoundary, boundaryOf, validateTxnBoundary, txnBoundaryOf } from '../../common/keys/boundary.js'
import { versionedRows } from '../../mvcc/gc.js'
import { rawExpiring } from '../../rawkv/codec.js'
import { rawEvaluator } from '../../rawkv/evaluator.js'
import type { StoreApi } from '../../store/api.js'
import { createStore } from '../../store/wiring/store.js'
import { PeerPaths } from '../../transport/peers/peer-paths.js'
import { createRaftLinks } from '../../transport/peers/raft-links.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { ClockSources } from './clock-sources.js'
import { ClusterClock } from './cluster-clock.js'
import { savePdFacts } from '../../datadir/pd-facts.js'
import type { RegisteredStore } from './registered-store.js'
import { RevertedStoreError } from './reverted-store-error.js'
import { StoreDirectory } from './store-directory.js'
import { StorePdAdapter } from './store-pd.js'
import { StoreTopology } from './store-topology.js'
import { anyMember, expecting } from '../../transport/api.js'

/** A store's Raft groups, with their connections to PD and to other stores. */
export interface Replication {
  readonly store: StoreApi
  readonly adapter: StorePdAdapter
  readonly links: ReturnType<typeof createRaftLinks>
  readonly directory: StoreDirectory
  readonly clock: ClusterClock
}

/** The connections to other stores. */
interface OtherStores {
  readonly paths: PeerPaths
  readonly directory: StoreDirectory
  readonly topology: StoreTopology
}

/** The caller starts the store. */
export function openReplication(registered: RegisteredStore): Replication {
  const others = openOtherStores(registered)
  const { directory } = others
  const clock = openClock(registered, directory)
  const adapter = openHeartbeats(registered, others, clock)
  const links = openRaftLinks(registered, others)
  registered.guard.start({
    incarnation: registered.incarnation,
    silence: () => links.close(),
    onReverted: evidence => registered.place.onFatal(new RevertedStoreError(registered.storeId, evidence)),
    onSuperseded: () => registered.place.onSuperseded(registered.storeId),
  })
  registered.closers.add(() => {
    adapter.close()
    registered.v1.close()
    links.close()
  })
  const parts = { adapter, links, directory, clock }
  return { ...parts, store: openStore(registered, parts, others.topology) }
}

function openOtherStores({ place, pd, hello, closers }: RegisteredStore): OtherStores {
  const { env, secret } = place
  const paths = new PeerPaths()
  const directory = new StoreDirectory({
    env,
    pd,
    openChannel: (address, to) =>
      openChannel({
        env,
        address,
        hello,
        secret,
        path: paths.to(to),
        compression: place.compression,
      }),
  })
  closers.add(() => {
    directory.close()
  })
  return { paths, directory, topology: new StoreTopology(pd, paths) }
}

function openClock(
  { place, storeId: ownId, hello, cluster, closers }: RegisteredStore,
  directory: StoreDirectory,
): ClusterClock {
  const { env, secret, keeper, pdAddresses } = place
  const sources = new ClockSources({
    pdAddresses: () => [...pdAddresses, ...keeper.pdAddresses],
    openChannel: address => expecting(anyMember, openChannel({ env, address, hello, secret })),
    otherStores: () =>
      cluster.stores.filter(one => one.storeId !== ownId && one.state !== 'tombstone').map(one => one.storeId),
    channelTo: to => directory.requestChannel(to),
  })
  const clock = new ClusterClock(env, () => sources.list())
  closers.add(() => {
    clock.close()
    sources.close()
  })
  return clock
}

function openHeartbeats(
  registered: RegisteredStore,
  { paths, directory, topology }: OtherStores,
  clock: ClusterClock,
): StorePdAdapter {
  const { storeId, incarnation, pd, cluster, registry, v1, latencies, guard, running } = registered
  const { env, raftLog, onRefused } = registered.place
  return new StorePdAdapter({
    env,
    pd,
    storeId,
    incarnation,
    raftLog,
    v1Transactions: v1,
    registryRevision: () => registry.reported,
    onNewStore: () => {
      running()?.store.onPdForgot()
    },
    onStores: stores => {
      cluster.pdContactAtMs = env.clock.monotonicMs()
      directory.learn(stores)
      guard.witnesses.learnStores(storeId, stores)
      if (stores.length !== cluster.stores.length) clock.refresh()
      cluster.stores = stores
    },
    onResponse: response => {
      topology.learn(response)
      topology.locatePaths(storeId)
      cluster.learn(response)
      savePdFacts(raftLog, response)
      registry.learn(response.registry, response.keepsClosure === true)
      if (response.hasLogTask === true) running()?.logBackup?.onTaskExists()
    },
    resolved: () => running()?.txns.resolved(),
    takeQueueMs: () => latencies.takeQueueMs(),
    takeTraffic: () => running()?.store.traffic.take(env.clock.monotonicMs()),
    links: () => paths.report(),
    onShortOfSpace: (full, low) => {
      running()?.store.onShortOfSpace(full, low)
    },
    onSafePoint: safePoint => {
      running()?.store.onSafePoint(safePoint)
    },
    onRefused: error => {
      onRefused(storeId, error)
    },
  })
}

function openRaftLinks(
  { place, storeId, hello, incarnations, guard, running }: RegisteredStore,
  { paths, directory }: OtherStores,
): Replication['links'] {
  const { env, secret, onSuperseded } = place
  return createRaftLinks({
    env,
    hello,
    secret,
    incarnations,
    paths,
    queueBytesMax: place.raftQueueBytes,
    hold: release => {
      guard.confirm(release)
    },
    addressOf: to => directory.addressOf(to),
    compression: place.compression,
    onSuperseded: () => {
      onSuperseded(storeId)
    },
    onUp: to => {
      running()?.store.onLinkUp(to)
    },
    onDown: to => {
      // The connections to the witnesses may have broken too. They are then dialled at the same time as this one.
      guard.witnesses.notify()
      running()?.store.onLinkDown(to)
    },
  })
}

function openStore(
  { place, storeId, v1, admission, latencies, guard }: RegisteredStore,
  { adapter, links, directory, clock }: Omit<Replication, 'store'>,
  topology: StoreTopology,
): StoreApi {
  const { env, config, engine, checksum, diskSpace, onFatal, worsen } = place
  return createStore({
    env,
    storeId,
    engine,
    raftLog: guard.log,
    safePointLog: place.raftLog,
    links: worsen?.(links) ?? links,
    pd: adapter,
    topology,
    detectConditions: () => [...admission.poll(), ...(place.detectConditions?.() ?? [])],
    checksum,
    isStoreDown: id => topology.isDown(id),
    bulkChannel: to => directory.bulkChannel(to),
    snapshotRate: place.snapshotRate,
    evaluator: rawEvaluator,
    expiring: rawExpiring,
    ttlClock: clock,
    versions: versionedRows,
    config,
    onFatal,
    validateBoundary: key => validateBoundary(key),
    validateSplitKey: key => (v1.exist ? validateTxnBoundary(key) : undefined),
    boundaryOf: row => {
      const key = boundaryOf(row)
      return key !== undefined && v1.exist ? txnBoundaryOf(key) : key
    },
    diskTimes: latencies,
    ...(diskSpace !== undefined && { diskSpace }),
  })
}
