/** A queue made of two stacks. `Array.shift` takes time in proportion to the length of a long array. */
export class Fifo<T> {
  #arrived: T[] = []
  #next: T[] = []

  push(item: T): void {
    this.#arrived.push(item)
  }

  shift(): T | undefined {
    if (this.#next.length === 0 && this.#arrived.length > 0)
      [this.#next, this.#arrived] = [this.#arrived.reverse(), this.#next]
    return this.#next.pop()
  }
}
