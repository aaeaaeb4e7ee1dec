import { SimRandom } from '../../../src/sim/random.js'
import { Scheduler } from '../../../src/sim/scheduler.js'
import { SimNode, type SimEnv, type SimWorld } from '../../../src/sim/sim-env.js'
import { Trace } from '../../../src/sim/trace.js'

/** A simulated machine without a network. Its code takes the CPU time that it is charged. */
export class Machine {
  readonly random: SimRandom
  readonly scheduler: Scheduler
  readonly node: SimNode
  readonly env: SimEnv

  constructor(stream: string, name: string) {
    const random = (this.random = new SimRandom(1, stream))
    const scheduler = (this.scheduler = new Scheduler(random.fork('scheduler')))
    const onCrash = (_node: SimNode, error: unknown): never => {
      throw error
    }
    const world = { scheduler, random, trace: new Trace(undefined), networkOf: () => ({}), onCrash }
    this.node = new SimNode(world as unknown as SimWorld, name)
    this.env = this.node.boot()
  }

  run(ms = Infinity): void {
    for (const untilMs = this.scheduler.now + ms; this.scheduler.step(untilMs););
  }
}
