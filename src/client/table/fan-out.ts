import { ignore } from '../../common/assert.js'

export interface FanOut {
  /** The most streams that are open at once. Each has at most one item that is being fetched or waits to be taken. */
  readonly concurrency: number
  /** Deliver all items of a stream before those of the next. Otherwise items come as they are ready. */
  readonly keepsOrder: boolean
  /** Open one stream at first, and twice as many after each that ends, because a limit is likely to be reached early. */
  readonly startsSmall: boolean
}

/** Fetches one item of a stream ahead. */
class Lane<T> {
  /** Set once the item has arrived. */
  step: PromiseSettledResult<IteratorResult<T, void>> | undefined

  constructor(
    readonly stream: AsyncIterator<T, void>,
    readonly onReady: () => void,
  ) {
    this.fetch()
  }

  fetch(): void {
    this.step = undefined
    void Promise.allSettled([this.stream.next()]).then(([step]) => {
      this.step = step
      this.onReady()
    })
  }
}

/** Reads several streams concurrently, and no faster than its consumer. A caller that stops early must abort the streams' requests. */
export async function* fanOut<Part, T>(
  parts: AsyncIterator<Part, void> | Iterator<Part, void>,
  open: (part: Part) => AsyncIterator<T, void>,
  { concurrency, keepsOrder, startsSmall }: FanOut,
): AsyncGenerator<T, void> {
  const lanes: Lane<T>[] = []
  let wake = (): void => undefined
  let width = startsSmall ? 1 : concurrency
  let hasMore = true
  try {
    while (hasMore || lanes.length > 0) {
      const lane = keepsOrder ? lanes[0] : lanes.find(({ step }) => step !== undefined)
      if (hasMore && lanes.length < width) {
        const part = await parts.next()
        if (part.done === true) hasMore = false
        else
          lanes.push(
            new Lane(open(part.value), () => {
              wake()
            }),
          )
      } else if (lane?.step === undefined) {
        await new Promise<void>(resolve => {
          wake = resolve
        })
      } else if (lane.step.status === 'rejected') {
        throw lane.step.reason
      } else if (lane.step.value.done === true) {
        lanes.splice(lanes.indexOf(lane), 1)
        width = Math.min(concurrency, 2 * width)
      } else {
        const item = lane.step.value.value
        lane.fetch()
        yield item
      }
    }
  } finally {
    Promise.resolve(parts.return?.()).catch((error: unknown) => {
      ignore(error, 'the consumer has left')
    })
  }
}
