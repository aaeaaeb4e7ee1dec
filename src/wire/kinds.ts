/**
 * The kinds of requests in a frame's header. Its kind byte has room for 16 to 126. Kind 127 is an escape: the request's real kind, 256 to
 * 65,535, is then in the upper half of the flags. Every release ignores the flags of a request, and responds to kind 127 with
 * Unimplemented without reading its body. So a new request needs no negotiation, and other frames keep their size.
 */
import type { FrameReader } from './frame.js'

export const escapeKind = 127
/** The position of a wide kind in the header. */
export const wideKindAt = 6
/** Wide kinds start above the values of a kind byte, so that no number means two things. */
export const wideKindMin = 256

type Header = Pick<FrameReader, 'kind' | 'flags'>

/** The wide kind of a frame whose kind byte is the escape. 0 in the response of a server that knows no wide kinds. */
export const wideKindOf = ({ flags }: Header): number => flags >>> 16

/** The kind that a request frame names, whether or not it is known. */
export const requestKindOf = (frame: Header): number =>
  frame.kind === escapeKind && wideKindOf(frame) >= wideKindMin ? wideKindOf(frame) : frame.kind

/** Finds what belongs to the kind of a request frame. */
export class KindIndex<Item extends { readonly kind: number }> {
  readonly #narrow = Array.from({ length: wideKindMin }, (): Item | undefined => undefined)
  /** A Map, because V8 would turn a sparse array into a hash table for the narrow kinds too. */
  readonly #wide = new Map<number, Item>()

  constructor(items: readonly Item[]) {
    for (const item of items) {
      if (item.kind < wideKindMin) this.#narrow[item.kind] = item
      else this.#wide.set(item.kind, item)
    }
  }

  /** @returns undefined for an unknown kind, and for any frame that is not a request */
  of(frame: Header): Item | undefined {
    return this.#narrow[frame.kind] ?? (frame.kind === escapeKind ? this.#wide.get(wideKindOf(frame)) : undefined)
  }
}
