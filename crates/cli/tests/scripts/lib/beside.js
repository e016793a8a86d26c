export const path = import.meta.resolve('./beside.txt');
export const name = 'beside';
