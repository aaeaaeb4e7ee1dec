/** Budgets of a turn count what we did, not what others did on our core. */
import t from 'tap'
import { WorkClock } from '../../src/common/flow/work-clock.js'

class Machine {
  atMs = 1_000
  cpuMs = 50
  asked = 0
  readonly clock = {
    monotonicMs: (): number => this.atMs,
    wallMs: (): number => 0,
    cpuMs: (): number => {
      this.asked++
      return this.cpuMs
    },
  }

  works(ms: number): void {
    this.atMs += ms
    this.cpuMs += ms
  }
}

t.test('time in which the process was descheduled does not count', async t => {
  const machine = new Machine()
  const work = new WorkClock(machine.clock)
  const start = work.now()
  machine.works(0.125)
  t.equal(work.now() - start, 0.125)
  machine.atMs += 30
  t.equal(work.now() - start, 0.125)
  machine.works(2)
  t.equal(work.now() - start, 2.125)
})

t.test('the system is not asked about short times', async t => {
  const machine = new Machine()
  const work = new WorkClock(machine.clock)
  work.now()
  const { asked } = machine
  for (let i = 0; i < 100; i++) {
    machine.works(0.0625)
    work.now()
  }
  t.equal(machine.asked, asked)
})

t.test('without a clock of the processor all time that passes counts', async t => {
  const machine = new Machine()
  const work = new WorkClock({ monotonicMs: machine.clock.monotonicMs, wallMs: machine.clock.wallMs })
  const start = work.now()
  machine.atMs += 30
  t.equal(work.now() - start, 30)
})
