import { expect } from './api.js'
import { contextOf, type CaseDriver } from './driver.js'
import { Sequence } from './rounds.js'
import type { CaseName } from './table.js'

/** The cases that follow a fixed script. */
export const scripts: Partial<Record<CaseName, (driver: CaseDriver) => Promise<void>>> = {
  OnePartition: onePartition,
  OneSnapshot: oneSnapshot,
  TransferLeader: transferLeader,
  BasicConfChange: basicConfChange,
  ConfChangeRemoveLeader: removeLeader,
  OneSplit: oneSplit,
}

const othersOf = ({ cluster }: CaseDriver, store: string): readonly string[] =>
  cluster.stores.filter(one => one !== store)

/** A write to a leader in the minority never takes effect, even after healing. The majority keeps accepting writes. */
async function onePartition(driver: CaseDriver): Promise<void> {
  const leader = await driver.leader()
  driver.cluster.partition([leader.store, driver.pick(othersOf(driver, leader.store))])
  expect((await driver.putAt(leader, 'minority')) !== 'ok', 'a minority acknowledged a write')
  await driver.put('majority', 'yes')
  driver.cluster.partition([])
  await driver.converged()
  await driver.mustGet('minority', undefined)
  await driver.mustGet('majority', 'yes')
}

/** The store is killed, not partitioned, because a partitioned connection would deliver the missed entries after healing. */
async function oneSnapshot(driver: CaseDriver): Promise<void> {
  const { cluster } = driver
  const away = driver.pick(cluster.stores)
  const others = othersOf(driver, away)
  await driver.put('deleted', 'soon')
  await cluster.kill(away)
  await driver.insist('a delete', () => cluster.client.raw.delete('deleted'))
  await driver.insist('a transaction', () =>
    cluster.client.transact(async txn => {
      txn.put('long', 'v'.repeat(1_000))
    }),
  )
  const missed = Math.max(...(await driver.replicas(others)).map(one => one.lastIndex))
  const sequence = new Sequence(driver, 'c')
  await driver.until('no log has what it missed', async () => {
    await sequence.append()
    return (await driver.replicas(others)).every(one => one.firstIndex > missed)
  })
  cluster.start(away)
  await driver.converged()
  await driver.restart([away])
  await sequence.check()
}

async function transferLeader(driver: CaseDriver): Promise<void> {
  const sequence = new Sequence(driver, 'c')
  for (const store of driver.cluster.stores) {
    await driver.until(`${store} leads`, async () => {
      const leader = await driver.leader()
      if (leader.store === store) return true
      const [context, { storeId: toStoreId }] = [contextOf(leader), await driver.peerOn(store, leader.region)]
      await driver.cluster.channel(leader.store).call('TransferLeader', { context, toStoreId }, context)
      return false
    })
    await sequence.append()
    await sequence.check()
  }
}

/** Shrinks the region to one replica and grows it again. One store leaves and returns twice. */
async function basicConfChange(driver: CaseDriver): Promise<void> {
  const sequence = new Sequence(driver, 'c')
  const change = async (store: string, isWanted: boolean): Promise<void> => {
    const { regionId, epoch } = (await driver.regions())[0]!
    await sequence.append()
    await driver.setMember(regionId, store, isWanted)
    await driver.converged()
    expect(
      (await driver.leader()).region.epoch.confVer > epoch.confVer,
      'the membership changed, but the epoch did not',
    )
    await sequence.check()
  }
  const last = driver.pick(driver.cluster.stores)
  const others = othersOf(driver, last)
  for (const store of others) await change(store, false)
  const returning = driver.pick(others)
  for (const isWanted of [true, false, true]) await change(returning, isWanted)
  await change(last, false)
}

async function removeLeader(driver: CaseDriver): Promise<void> {
  await driver.put('before', 'yes')
  const leader = await driver.leader()
  await driver.setMember(leader.region.regionId, leader.store, false)
  expect((await driver.putAt(leader, 'removed')) !== 'ok', 'a removed leader acknowledged a write')
  await driver.put('after', 'yes')
  await driver.mustGet('before', 'yes')
  await driver.mustGet('removed', undefined)
}

/** Splits while one store is partitioned. The right half keeps the id, and refuses the old epoch and the left half's keys. */
async function oneSplit(driver: CaseDriver): Promise<void> {
  const { region } = await driver.leader()
  const sequence = new Sequence(driver, 'c')
  driver.cluster.partition([driver.pick(driver.cluster.stores)])
  await sequence.fillToSplit()
  driver.cluster.partition([])
  await driver.converged()
  for (const [refusal, old] of [
    ['EpochNotMatch', { region }],
    ['KeyNotInRegion', {}],
  ] as const) {
    await driver.until(refusal, async () => {
      const response = await driver.putAt({ ...(await driver.leader(region.regionId)), ...old }, 'a')
      expect(response !== 'ok', 'the right region accepted a key of the left region')
      return response === refusal
    })
  }
  await sequence.check()
}
