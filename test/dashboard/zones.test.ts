/** The dashboard's figures for zones, and the playground's buttons for them. */
import t from 'tap'
import { PlaygroundControl } from '../../src/cli/playground/playground-control.js'
import { geoOptions } from '../../src/cli/playground/playground-geo.js'
import { storeId } from '../../src/common/ids.js'
import { zoneLinksMax, ZoneTraffic, type ZonedStore } from '../../src/dashboard/zone-traffic.js'
import { twoCitiesNetwork } from '../../src/verify/zones/three-zones.js'
import type { PeerLink } from '../../src/wire/messages.js'

const link = (to: number, rttMs: number, sentBytes: number, receivedBytes = 0, savedBytes = 0): PeerLink => ({
  storeId: storeId(to),
  rttMs,
  sentBytes,
  receivedBytes,
  savedBytes,
  isConnected: true,
})
const store = (id: number, zone: string, reportedAtMs: number, links: PeerLink[] | undefined): ZonedStore => ({
  storeId: storeId(id),
  zone,
  reportedAtMs,
  links,
})
const shown = ({ rows }: ZoneTraffic): string[] =>
  rows.map(row =>
    [row.from, row.to, row.isConnected, row.rttMs, row.bytesPerSecond, row.savedBytesPerSecond].map(String).join(' '),
  )

t.test('traffic between zones sums both ends of all their stores, and is shown only while it is current', async t => {
  const traffic = new ZoneTraffic()
  traffic.update([
    store(1, 'a', 0, [link(2, 1, 9), link(3, 72, 1_000)]),
    store(2, 'a', 0, []),
    store(3, 'c', 0, [link(1, 70, 0, 50)]),
  ])
  t.same(shown(traffic), ['a c true 70 null null', 'c a true 70 null null'], 'a rate needs two heartbeats')
  const second = [
    store(1, 'a', 5_000, [link(2, 1, 99_999), link(3, 72, 6_000, 100, 2_500), link(9, 1, 99_999)]),
    store(2, 'a', 5_000, [link(3, 0, 500)]),
    store(3, 'c', 10_000, [link(1, 71, 300, 150)]),
  ]
  for (const what of ['two heartbeats', 'the same heartbeats again']) {
    traffic.update(second)
    t.same(shown(traffic), ['a c true 71 1110 500', 'c a true 71 50 0'], what)
  }
  traffic.update([store(1, 'a', 10_000, [link(3, 72, 10)]), ...second.slice(1)])
  t.same(shown(traffic), ['a c true 71 null null', 'c a true 71 null null'], 'a restarted store has no rate yet')
  traffic.update([store(1, 'a', 15_000, [link(3, 72, 20)]), store(3, 'c', 10_000, undefined)])
  t.same(shown(traffic), ['a c false null null null', 'c a false null null null'], 'a silent zone')
})

t.test('of many zones, the busiest links are kept', async t => {
  const traffic = new ZoneTraffic()
  const ids = Array.from({ length: 30 }, (_, at) => at + 1)
  for (const second of [1, 2])
    traffic.update(
      ids.map(id =>
        store(
          id,
          `z${id}`,
          1_000 * second,
          ids.map(to => link(to, 5, second * id)),
        ),
      ),
    )
  t.equal(traffic.rows.length, zoneLinksMax)
  t.same([...new Set(traffic.rows.map(row => row.from))], ['z29', 'z30'])
})

t.test('a playground cuts off one zone at a time', async t => {
  const control = new PlaygroundControl([])
  const connect = (): never => {
    throw new Error('no cluster')
  }
  control.cluster = { stores: [], connect }
  await t.rejects(control.act({ action: 'cut-zone', id: 1 }), /start it with --geo/)
  control.cluster = { stores: [], connect, geo: { network: twoCitiesNetwork(), dashboards: ['A', 'B', 'C'] } }
  const cutOff = async (): Promise<unknown> =>
    (await control.state()).zones?.filter(zone => zone.isCutOff).map(zone => zone.name)
  await t.rejects(control.act({ action: 'cut-zone', id: 4 }), /are 1 \(a\), 2 \(b\), 3 \(c\)/)
  await control.act({ action: 'cut-zone', id: 3 })
  await t.rejects(control.act({ action: 'cut-zone', id: 1 }), /zone c is cut off already/)
  await t.rejects(control.act({ action: 'heal-zone', id: 1 }), /zone a is not cut off/)
  t.same(await cutOff(), ['c'])
  await control.act({ action: 'heal-zone', id: 3 })
  t.same(await cutOff(), [])
})

t.test('--geo has its own defaults, and needs a process of each kind in each zone', async t => {
  const options = { stores: 3, pd: 1, pdPort: 0, tidbPort: 0, dataDir: 'mine' }
  t.match(
    geoOptions(options, () => false),
    { pd: 3, dataDir: './karst-data/geo' },
  )
  t.match(
    geoOptions({ ...options, pd: 5 }, () => true),
    { pd: 5, dataDir: 'mine' },
  )
  t.throws(() => geoOptions(options, () => true), /--pd 1: --geo needs at least 3/)
  t.throws(() => geoOptions({ ...options, stores: 2 }, () => false), /--stores 2/)
  t.throws(() => geoOptions({ ...options, inMemory: true }, () => false), /remove --in-memory/)
})
