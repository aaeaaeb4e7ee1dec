import t from 'tap'
import { play } from '../../pd/cluster-kit.js'
import { http, informed } from './kit.js'

t.test('no change leaves low-space-ratio below high-space-ratio', t =>
  play(t, { members: 1, stores: 1 }, async cluster => {
    await informed(cluster)
    const set = (settings: object) => http(cluster, `POST config ${JSON.stringify(settings)}`)
    const refused = { code: 400, text: /low-space-ratio \([\d.]+\) is below schedule.high-space-ratio/ }
    t.match(await set({ 'low-space-ratio': 0.5 }), refused)
    t.match(await set({ 'high-space-ratio': 0.9 }), refused)
    t.match(await set({ 'low-space-ratio': 0.5, 'high-space-ratio': 0.4 }), { code: 200 })
    t.match(await set({ 'high-space-ratio': null }), refused)
    t.match(await http(cluster, 'GET config/schedule'), { json: { 'low-space-ratio': 0.5, 'high-space-ratio': 0.4 } })
  }),
)
