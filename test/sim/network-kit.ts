import { Geography } from '../../src/sim/geography.js'
import { Links } from '../../src/sim/links.js'
import { SimRandom } from '../../src/sim/random.js'
import { Scheduler } from '../../src/sim/scheduler.js'
import { SimNode, type SimEnv, type SimWorld } from '../../src/sim/sim-env.js'
import { SimNetwork } from '../../src/sim/sim-network.js'
import { Trace } from '../../src/sim/trace.js'
import { seed } from '../seed.js'

/** The simulator's network between zones, with machines that run only what the test starts on them. An exception fails the test. */
export class ZoneNetwork implements SimWorld {
  readonly random: SimRandom
  readonly scheduler: Scheduler
  readonly geography: Geography
  readonly links: Links
  readonly trace = new Trace(undefined)
  readonly #network: SimNetwork

  /** @param label  selects the stream of random numbers */
  constructor(label: string) {
    this.random = new SimRandom(seed, label)
    this.scheduler = new Scheduler(this.random.fork('scheduler'))
    this.geography = new Geography(this.scheduler, this.random.fork('paths'))
    this.links = new Links(this.random.fork('links'), this.geography)
    this.#network = new SimNetwork(this.links, this.random.fork('network'))
  }

  boot(name: string, zone = name): SimEnv {
    const node = new SimNode(this, name)
    this.#network.know(node)
    this.geography.place(name, zone)
    return node.boot()
  }

  networkOf(env: SimEnv): ReturnType<SimNetwork['of']> {
    return this.#network.of(env)
  }
  onCrash(_node: SimNode, error: unknown): void {
    throw error as Error
  }
  onEnded(): void {}
  onFailpoint(): void {}
}
