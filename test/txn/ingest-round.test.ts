// A round of ingests closes its ranges only after every ingest has ended, and responds only after that.
import t from 'tap'
import { regionId } from '../../src/common/ids.js'
import { IngestRound } from '../../src/txn/ingest/ingest-round.js'

type Round = IngestRound<string>
const statuses = ['writing', 'written', 'settling', 'stamping', 'closing', 'ended'] as const
const steps = ['beginSettling', 'beginStamping', 'beginClosing', 'end'] as const

function roundIn(status: (typeof statuses)[number]): Round {
  const round = new IngestRound(regionId(7), ['ingest'])
  if (status === 'writing') return round
  round.finish('ingest', () => {})
  for (const step of steps.slice(0, statuses.indexOf(status) - 1)) round[step]()
  return round
}

t.test('each transition is allowed in exactly its states', async t => {
  const allowed = {
    beginSettling: { written: 'settling' },
    beginStamping: { settling: 'stamping' },
    beginClosing: { stamping: 'closing' },
    failAttempt: { settling: 'written', stamping: 'written', closing: 'written' },
    end: { written: 'ended', settling: 'ended', stamping: 'ended', closing: 'ended' },
  }
  for (const [transition, targets] of Object.entries<Record<string, string>>(allowed)) {
    for (const status of statuses) {
      const round = roundIn(status)
      const move = () => round[transition as keyof typeof allowed]()
      if (status in targets) move()
      else t.throws(move, { name: 'AssertionError', message: `region 7: a round of ingests cannot go from ${status}` })
      t.equal(round.status, targets[status] ?? status, `${transition} when ${status}`)
    }
  }
})

t.test('an ingest that ends twice counts once, and cannot write afterwards', async t => {
  const round = new IngestRound(regionId(7), ['first', 'second'])
  const responses: string[] = []
  const finish = (ingest: string, response: string) => round.finish(ingest, () => responses.push(response))
  t.same([finish('first', 'ok'), finish('first', 'again'), round.status], [false, false, 'writing'])
  t.throws(() => round.assertMayWrite('first'), /an ingest cannot write after its end/)
  round.assertMayWrite('second')
  t.same([finish('second', 'refused'), finish('second', 'again'), round.status], [true, false, 'written'])
  for (const respond of round.end()) respond()
  t.same([responses, finish('second', 'late'), round.status], [['ok', 'refused'], false, 'ended'])
})

t.test('a round that only closes what an earlier leader left open has nothing to write', async t => {
  t.equal(new IngestRound(regionId(7), []).status, 'written')
})
