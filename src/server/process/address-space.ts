/** Does nothing. Only two programs in bench/ still call it; delete this file together with those calls. */
export function keepHeapContiguous(): void {}
